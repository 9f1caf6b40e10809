"""Seeded sequences of a year's ordinary events, which overlap because most leave the rollout unfinished."""

from random import Random

from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from tests.rollouts.unattended.argo import LOST_PODS
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.news_judge import JudgedInstallation
from tests.rollouts.unattended.stop_judges import has_passed_preflight
from tests.support.rollouts.lab import DAY, HOUR

EVENTS = []
AFTER_A_STOP = (
    "scaling", "restore", "refused_submit", "repair", "retry", "stop_after_machine", "new_control_plane", "revert",
    "worker_commit", "submit", "replay", "provider_upgrade", "lost_pod", "argo_retry", "lost_lease",
)  # fmt: skip
STOPS_AT_RISK = ("stop_with_a_queue", "terminate_and_retry")
BESIDE_A_SCALING = (
    "scaling", "lost_pod", "replay", "restore", "rotation", "product_upgrade", "provider_upgrade", "refused_submit",
    "repair", "revert", "worker_commit_during_a_run",
)  # fmt: skip
BESIDE_A_HELD_WORKER = (
    "stop_command", "stop_after_machine", *STOPS_AT_RISK, "argo_retry", "control_plane_scaling", "revert", "lost_pod",
    "submit", "submit_one_scope", "repair", "new_control_plane", "restore", "provider_upgrade",
)  # fmt: skip
BESIDE_NAMED_POOLS = (
    "lost_pod", "full_workflow", "killed_pod", "control_plane_scaling", "replay", "restore", "repair", "retry",
    "argo_retry", "resubmit", "revert", "submit_pools",
)  # fmt: skip
BESIDE_A_NAMED_MACHINE = (
    "lost_pod", "full_workflow", "killed_pod", "terminate_and_retry", "argo_retry", "resubmit", "replay", "revert",
    "interrupted_command", "management_outage",
)  # fmt: skip
NO_REQUEST_TO_GO_ON = ("version_bump", "self_heal", "stop_before_the_sync", "advice_for_a_broken_host")


def event(method):
    EVENTS.append(method)
    return method


class Sequence:
    def __init__(self, seed: int, **settings: object) -> None:
        self.random = Random(seed)
        self.pick = self.random.choice
        starts = self.pick((None, "lost-events", "continue", "continue", "all", "all"))
        self.site = JudgedInstallation(
            starts, provider=self.pick(("talos", "kubeadm")), has_trigger=seed % 5 != 4, seed=seed, **settings
        )

    def play_after_a_stop(self) -> None:
        """Stop a rollout, go on with events that may or may not end the stop, and then change the control plane."""
        stop = self.pick(("stop", "stop_command", "stop_between_runs", "stop_of_an_earlier_release", *STOPS_AT_RISK))
        names = [stop, *(self.pick(AFTER_A_STOP) for _ in range(3)), self.pick(("scaling", "new_control_plane"))]
        self._play([getattr(Sequence, name) for name in names])

    def play_against_a_stop(self) -> None:
        """Stop a rollout, and go on with all the events that only look like a request to continue, and two others."""
        names = [*NO_REQUEST_TO_GO_ON, self.pick(AFTER_A_STOP), self.pick(("submit", "submit_one_scope"))]
        self.random.shuffle(names)
        self._play([getattr(Sequence, name) for name in (self.pick(("stop", "stop_command", *STOPS_AT_RISK)), *names)])

    def play_with_a_lost_lease(self) -> None:
        """Lose the Lease after something that only it remembers, and go on with events that create another."""
        before = self.pick(("stop", "stop_command", "unbootable_commit", "lost_pod", "worker_commit", "commit"))
        after = [self.pick(AFTER_A_STOP), self.pick(("lost_event", "rotation", "failing_machine", "ttl_and_restart"))]
        self.random.shuffle(after)
        names = [before, "lost_lease", *after, "new_control_plane", self.pick(("submit", "submit_one_scope"))]
        self._play(getattr(Sequence, name) for name in names)

    def play_with_waiting_workers(self) -> None:
        """Let a worker commit wait, and edit the control plane between other events."""
        self._play(
            getattr(Sequence, name)
            for _ in range(2)
            for name in ("worker_commit", self.pick(BESIDE_A_SCALING), "control_plane_scaling")
        )

    def play_under_a_health_check(self) -> None:
        """Let a worker die during another machine's replacement. Whatever follows, no health check may delete it."""
        names = ["death_during_a_replacement", *(self.pick(BESIDE_A_HELD_WORKER) for _ in range(3))]
        self._play(getattr(Sequence, name) for name in names)

    def play_pool_by_pool(self) -> None:
        """Roll out some pools of a commit, with a stop, a commit and a failure in the middle. It needs a pool x."""
        stop = self.pick(("stop", "stop_command", "lost_pod"))
        commit = self.pick(("new_control_plane", "worker_commit_during_a_run", "version_bump"))
        middle = [stop, commit, self.pick(("failing_machine", "slow_host")), self.pick(BESIDE_NAMED_POOLS)]
        self.random.shuffle(middle)
        self.site.push("w", "x")
        names = [each for name in middle for each in ("submit_pools", name)]
        self._play(getattr(Sequence, name) for name in names)

    def submit_pools(self) -> None:
        if not self.site.unfinished:
            pools = self.pick(("w", "w", "x", "control-plane,w", "control-plane"))
            self.site.submit(self.pick(("person", "person", "workflow")), pools=pools, acknowledge="true")

    def play_machine_by_machine(self) -> None:
        """Replace single machines while a commit waits, with a stop, a commit and a second failure in their middle."""
        stop = self.pick(("stop", "stop_command"))
        commit = self.pick(("new_control_plane", "worker_commit_during_a_run", "version_bump"))
        middle = [stop, commit, "failing_machine", self.pick(BESIDE_A_NAMED_MACHINE)]
        self.random.shuffle(middle)
        self.site.push("w")
        self._play(getattr(Sequence, each) for name in middle for each in ("submit_replace", name))

    def submit_replace(self) -> None:
        name = self.pick(self.site.machines()).name
        self.site.submit(replaceMachine=name, **self.pick(({}, {}, {"repairMachines": name})))
        self.site.person.delay = self.pick((0, 0, 34))

    def interrupted_command(self) -> None:
        self.pick((self.site.person.interrupt, lambda: setattr(self.site.person, "is_present", False)))()

    def death_during_a_replacement(self) -> None:
        site = self.site
        add_health_check(site, "w", {"cluster.x-k8s.io/deployment-name": "w"}, 120)
        pool, removals, successor, victim = self.pick((("cp", 1, "cp-4", "w-1"), ("w", 2, "w-4", "w-3")))
        site.plan(successor, provision=300)
        site.push(pool)
        site.submit()
        site.until_removed(removals)
        site.fail(victim)

    def play(self, length: int = 6) -> None:
        self._play(self.pick(EVENTS) for _ in range(length))

    def _play(self, events) -> None:
        site = self.site
        try:
            for happen in events:
                site.note(f"EVENT {happen.__name__} ({site.starts}, {site.provider})")
                happen(self)
                is_middle = happen in (Sequence.submit_pools, Sequence.submit_replace)
                site.idle(5 if is_middle else self.pick((5, 60, PASS, 2 * PASS, 1.5 * HOUR)))
            site.idle(1.5 * DAY)
        finally:
            site.end_processes()

    def interrupt(self, action) -> None:
        """Apply `action` to the active run, after a commit if there is none."""
        if self.site.active is None:
            self.commit()
        self.site.live(self.pick((2, 15, 40, 70, 150)))
        if self.site.active and not self.site.active.ending:
            action(self.site.active)

    def for_a_while(self) -> None:
        self.site.idle(self.pick((60, 2 * PASS, 2 * HOUR)))

    @event
    def commit(self):
        self.site.push(*self.pick((["cp"], ["cp", "w"])))

    @event
    def unbootable_commit(self):
        self.site.push(*self.pick((["cp"], ["w"], ["cp", "w"])), boots=False)

    @event
    def killed_pod(self):
        def kill(run):
            if any(node["templateName"] == "report" for node in run.nodes.values()):
                run.lose_pod(has_report=False)  # Argo does not retry that step
            else:
                self.site.kill_pod()

        self.interrupt(kill)

    @event
    def management_outage(self):
        seconds = self.pick((60, 2 * PASS))
        self.interrupt(lambda _: faults.cut_management_api(self.site, seconds))
        self.site.live(seconds + 1)

    @event
    def closed_window(self):
        self.site.settings["windows"] = f"{self.site.now():%a} {min(self.site.now().hour + 2, 23):02}:00 23h".lower()
        self.commit()
        self.site.live(60)
        del self.site.settings["windows"]

    @event
    def argo_down(self):
        self.site.argo_is_up = False
        self.commit()
        self.for_a_while()
        self.site.argo_is_up = True

    @event
    def worker_commit(self):
        self.site.push("w")

    @event
    def worker_commit_during_a_run(self):
        self.interrupt(lambda _: self.site.push("w"))

    @event
    def rotation(self):
        if self.site.provider == "kubeadm" and not self.site.unbootable:
            self.site.rotate_certificates()

    @event
    def lost_event(self):
        self.site.push("cp", is_lost=True)

    @event
    def freeze(self):
        self.site.hold()
        self.commit()
        self.for_a_while()
        self.site.lift_hold()

    @event
    def lost_pod(self):
        self.interrupt(lambda run: run.lose_pod(self.pick(list(LOST_PODS)), has_report=self.pick((True, False))))

    @event
    def full_workflow(self):
        self.interrupt(lambda run: run.overflow())

    @event
    def deadline(self):
        self.site.settings["deadline"] = "30s"
        self.commit()
        del self.site.settings["deadline"]

    @event
    def slow_host(self):
        newest = self.site.machines(self.site.control_plane)[-1].name
        self.site.plan(f"cp-{int(newest[3:]) + 1}", provision=HOUR / 2)
        self.commit()

    @event
    def workload_outage(self):
        self.interrupt(lambda _: self.site.lose_sight())
        self.site.live(PASS)
        self.site.regain_sight()

    @event
    def failing_machine(self):
        """Let a machine fail and recover, or flap, while a change waits."""
        if self.site.converged:
            self.site.push("w")
        names = [machine.name for machine in self.site.machines() if machine.is_serving and not machine.deleted]
        name = self.pick(names)
        for _ in range(self.pick((1, 1, 5))):
            if name in [machine.name for machine in self.site.machines() if machine.node]:
                self.site.fail(name)
                self.site.live(self.pick((PASS, 2 * PASS)))
                self.site.recover(name)
                self.site.live(self.pick((PASS, 2 * PASS)))

    @event
    def slow_successor_after_an_ending(self):
        newest = self.site.machines(self.site.control_plane)[-1].name
        self.site.plan(f"cp-{int(newest[3:]) + 1}", provision=1.5 * HOUR)
        self.interrupt(lambda run: self.pick((run.stop, run.terminate, run.crash))())
        self.site.live(2 * HOUR)

    @event
    def brake(self):
        self.commit()
        self.site.live(self.pick((0, 15, 150)))
        self.site.brake()
        self.for_a_while()
        self.site.release()

    @event
    def paused_pool(self):
        faults.pause(self.site, "MachineDeployment", "w")
        self.site.push("cp", "w")
        self.for_a_while()
        faults.resume(self.site, "MachineDeployment", "w")
        self.site.note("unpaused")

    @event
    def dead_node(self):
        self.interrupt(lambda run: run.hang())
        self.for_a_while()
        self.interrupt(lambda run: self.pick((run.stop, run.lose_pod))())

    @event
    def unpullable_image(self):
        if not self.site.unfinished:
            self.site.can_pull = False
            self.commit()
            self.for_a_while()
            self.interrupt(lambda run: run.stop())
            self.site.can_pull = True

    @event
    def expiring_credential(self):
        self.site.expire_soon()
        self.for_a_while()
        self.site.expiries.clear()

    @event
    def rotated_workload_ca(self):
        self.site.is_connected = False
        self.commit()
        self.for_a_while()
        self.site.is_connected = True

    @event
    def provider_upgrade(self):
        self.site.serve_capi_version("v1beta1" if self.site.capi_version == "v1beta2" else "v1beta2")

    @event
    def product_upgrade(self):
        if not self.site.unfinished:
            self.site.forget_requests()

    @event
    def lost_lease(self):
        self.site.lose_lease()

    @event
    def termination_before_the_first_pod(self):
        if not self.site.unfinished:
            self.site.can_pull = False
            self.commit()
            self.site.live(self.pick((2, 60)))
            if run := self.site.active:
                run.terminate()
            self.site.can_pull = True

    @event
    def ttl_and_restart(self):
        self.site.idle(8 * DAY, stride=2 * DAY)
        self.site.send_event()

    @event
    def replay(self):
        self.site.replay()

    @event
    def stop(self):
        self.interrupt(lambda run: self.pick((run.stop, run.stop, run.terminate, run.delete))())

    @event
    def stop_command(self):
        self.interrupt(lambda _: self.site.stop(self.pick(("", "--after-machine"))))

    @event
    def stop_with_a_queue(self):
        """Queue a person's run before a stop, and perhaps another after it."""
        site = self.site

        def queue_and_stop(run):
            site.submit(
                self.pick(("person", "workflow")), **self.pick(({}, {}, {"scope": "workers"}, {"repair": "true"}))
            )
            site.live(self.pick((0, 10)))
            if site.active is run:
                self.pick((site.stop, lambda: site.stop("--after-machine"), run.stop, run.terminate, run.delete))()
            if self.pick((True, False, False)):
                site.submit()

        self.interrupt(queue_and_stop)

    @event
    def terminate_and_retry(self):
        def press_both(run):
            if self.pick((True, False)):
                run.hang()  # the pod gets no signal
            run.terminate()
            self.site.live(self.pick((0, 5)))
            self.site.retry(run, repeats_steps=self.pick((True, False)))

        self.interrupt(press_both)

    @event
    def argo_retry(self):
        runs = [run for run in self.site.runs if self.site.exists(run.record) and run.nodes]
        if failed := [run for run in runs if run.record.body["status"]["phase"] in ("Failed", "Error")]:
            run = self.pick(failed)
            self.site.retry(run, repeats_steps=has_passed_preflight(run) and self.pick((True, False)))

    @event
    def stop_between_runs(self):
        if not self.site.unfinished:
            self.site.push(*self.pick((["w"], ["cp"], ["cp", "w"])), is_lost=True)
            self.site.stop()

    @event
    def stop_of_an_earlier_release(self):
        self.stop_between_runs()
        if not self.site.unfinished:
            self.site.store_stop_as(None)

    @event
    def version_bump(self):
        """Change every pool, as a bot does."""
        self.site.push("w", "cp")

    @event
    def self_heal(self):
        """Revert a pool by hand. The GitOps tool then applies the commit again."""
        pool = self.pick(("cp", "cp", "w"))
        committed = self.site.pool(pool).template.config
        self.site.push_revert(pool)
        self.site.live(self.pick((0, 20, 60, 2 * PASS)))
        if self.site.pool(pool).template.config != committed:
            self.site.push_config(pool, committed)

    @event
    def stop_before_the_sync(self):
        self.site.stop()
        self.site.live(120)
        self.commit()

    @event
    def advice_for_a_broken_host(self):
        """Break a worker of a stopped rollout, and submit the first run that is advised."""
        site = self.site
        workers = site.machines(site.pool("w"))
        if site.unfinished or not site.referee.stops.is_stopped("w") or not all(each.is_serving for each in workers):
            return
        name, told = workers[0].name, len(site.messages)
        site.fail(name)
        site.live(HOUR)
        commands = [command for message in site.messages[told:] for command in message.commands]
        if command := next((command for command in commands if " submit " in command), None):
            site.type_in(command)
            site.live(2 * PASS)
            assert site.referee.stops.is_stopped("w"), f"the advice for {name} has ended the stop: {command}"
        site.recover(name)

    @event
    def new_control_plane(self):
        self.site.push("cp")

    @event
    def revert(self):
        self.site.push_revert(self.pick(("cp", "w")))

    @event
    def scaling(self):
        pool, sizes = self.pick((("cp", (3, 5)), ("cp", (3, 5)), ("w", (2, 3))))
        if self.site.pool(pool).template not in self.site.unbootable:  # Cluster API would boot it without a permit
            self.site.push_replicas(pool, sizes[self.site.pool(pool).replicas == sizes[0]])

    def control_plane_scaling(self):
        self.site.push_replicas("cp", 8 - self.site.control_plane.replicas)

    @event
    def restore(self):
        if not self.site.unfinished:
            self.site.restore()

    @event
    def refused_submit(self):
        self.site.hold()
        self.site.submit()
        self.site.live(60)
        self.site.lift_hold()

    @event
    def repair(self):
        self.site.submit(repair="true")

    @event
    def retry(self):
        newest = self.site.machines(self.site.pool(self.pick(("cp", "w"))))[-1]
        self.site.submit(repairMachines=newest.name)

    @event
    def stop_after_machine(self):
        self.site.stop("--after-machine")

    @event
    def submit(self):
        arguments = self.pick(({}, {"acknowledge": "true"}, {"scope": "control-plane"}, {"stuckAfter": "40m"}))
        self.site.submit(self.pick(("person", "person", "workflow")), **arguments)
        if self.pick((True, False)):
            self.site.live(2)
            self.lost_pod()

    @event
    def submit_one_scope(self):
        self.site.submit(scope=self.pick(("control-plane", "workers")))

    @event
    def resubmit(self):
        if self.site.runs:  # there is none at first without a trigger
            self.site.resubmit(self.pick(self.site.runs))
