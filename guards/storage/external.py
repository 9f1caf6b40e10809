"""The volume drivers that always keep their data outside the machines, where a rollout cannot wipe it."""

EXTERNAL_DRIVERS = frozenset({
    # Clouds and hypervisors
    "ebs.csi.aws.com", "efs.csi.aws.com", "fsx.csi.aws.com", "awsElasticBlockStore",
    "disk.csi.azure.com", "file.csi.azure.com", "azureDisk", "azureFile", "pd.csi.storage.gke.io", "gcePersistentDisk",
    "cinder.csi.openstack.org", "cinder", "csi.vsphere.vmware.com", "vsphereVolume",
    "csi.hetzner.cloud", "dobs.csi.digitalocean.com",
    # Appliances
    "csi.trident.netapp.io", "csi.san.synology.com", "csi.hpe.com", "block.csi.ibm.com", "fc",
    "csi-powermax.dellemc.com", "csi-powerstore.dellemc.com", "csi-isilon.dellemc.com", "csi-unity.dellemc.com",
})  # fmt: skip
"""Protocols such as NFS, iSCSI, SMB and RBD are missing on purpose: the machines themselves can serve them."""
