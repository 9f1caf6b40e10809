"""The hooks of the drill's tests."""

from hera.workflows import Container, ExistingVolume, SecretVolume, models, script


@script()
def announce(machine: str, node: str, dry_run: str) -> str:
    return f"{{{{ticket}}}} '{machine}' {node} dry_run={dry_run}"


@script()
def confirm(machine: str, successor: str, node: str, prepared: str, dry_run: str) -> None:
    assert prepared == f"{{{{ticket}}}} '{machine}' {node} dry_run={dry_run}", prepared
    assert "" not in (successor, node)


@script()
def destructive() -> None:
    import json

    from kubernetes import client

    raise SystemExit(f"USER CODE RAN {json} {client}")


@script(image="localhost/own-python:1")
def lacks_a_package() -> None:
    import absent_package

    print("USER CODE RAN", absent_package)


@script(volumes=[SecretVolume(name="token", secret_name="absent-token", mount_path="/token")])
def lacks_a_secret() -> None:
    print("USER CODE RAN")


@script(volumes=[ExistingVolume(name="backup", claim_name="absent-claim", mount_path="/backup")])
def lacks_a_claim() -> None:
    print("USER CODE RAN")


privileged = Container(name="privileged", command=["true"], security_context=models.SecurityContext(privileged=True))
