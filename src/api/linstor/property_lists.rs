//! The properties that holdfast accepts without applying them. Lists are words; `*` at the end stands for any rest.

/// LINSTOR's own records and the settings of its servers. They are dropped, because some are passwords.
const BOOKKEEPING: &str = "
    Backup/* BackupShipping/* Clone/* Cluster/* CurStltConnName DiskfulBy Drbd/* DrbdCurrentGi DrbdPrimarySetOn
    DrbdOptions/auto-verify-* ExtCmd* Internal/* Linstor/Drbd/Initial* MinorNrAutoRange NetCom/* NodeUname REST/*
    Satellite/* SearchDomain SequenceNumber SnapshotShipping/TcpPortRange SpecStltPortAutoRange StorDriver/internal/*
    TcpPortAutoRange UpdateCacheInterval AutoSnapshot/NextAutoId cloned-from default* use-zfs-clone";

/// Whatever their value, data is at least as safe without them. Each list follows the reason that its warning gives.
const WITHOUT_EFFECT: [(&str, &str); 11] = [
    (
        "it is tuning that holdfast does not offer",
        "AllowMixingStoragePoolDriver BCache/* BitmapBlockSizeNewResource Cache/* Linstor/Drbd/auto-* Site
         Linstor/Drbd/freeze-block-size StorDriver/DMStats StorDriver/SizesCacheTime StorDriver/WaitTimeoutAfterCreate
         StorDriver/Zfs/* StorPoolNameDrbdMeta UseZFSClone Writecache/* sys/fs/blkio_throttle_*
         DrbdOptions/auto-resync-after-disable DrbdOptions/auto-rs-discard-granularity DrbdOptions/Disk/al-updates
         DrbdOptions/Disk/disable-write-same DrbdOptions/Disk/discard-* DrbdOptions/Disk/disk-drain
         DrbdOptions/Disk/resync-after DrbdOptions/Disk/rs-discard-granularity DrbdOptions/Net/congestion-*
         DrbdOptions/Net/csums-* DrbdOptions/Net/load-balance-paths DrbdOptions/Net/on-congestion
         DrbdOptions/Net/tcp-cork DrbdOptions/Net/transport DrbdOptions/Net/use-rle DrbdOptions/Resource/cpu-mask
         DrbdOptions/Resource/max-io-depth DrbdOptions/Resource/peer-ack-*",
    ),
    (
        "holdfast sets DRBD's timeouts itself",
        "DrbdOptions/Net/connect-int DrbdOptions/Net/ko-count DrbdOptions/Net/ping-* DrbdOptions/Net/timeout
         DrbdOptions/Net/socket-check-timeout DrbdOptions/Resource/auto-promote-timeout DrbdOptions/Resource/twopc-*",
    ),
    (
        "holdfast places copies by free space; to rebalance them, run holdfast balance",
        "Autoplacer/Weights/* Autoplacer/MaxThroughput BalanceResources* DrbdOptions/auto-diskful-*
         Snapshot/BalanceAfterRestore",
    ),
    ("to keep copies off a box, set its duty in /cluster/nodes/BOX/duty", "AutoplaceTarget"),
    ("eviction follows /cluster/heal-after", "DrbdOptions/AutoEvict*"),
    (
        "set the ratio in /cluster/pools/POOL/overcommit",
        "MaxOversubscriptionRatio MaxFreeCapacityOversubscriptionRatio MaxTotalCapacityOversubscriptionRatio",
    ),
    ("a new file system belongs to root; run chown, or set the pod's fsGroup", "FileSystem/User FileSystem/Group"),
    ("DRBD uses /cluster/nodes/BOX/address", "PrefNic"),
    ("set /cluster/volumes/VOL/peers", "PeerSlots*"),
    ("set /cluster/volumes/VOL/sector-size", "DrbdOptions/Disk/block-size"),
    ("holdfast never exports a volume over NVMe by itself", "NVMe/*"),
];

/// Arguments for `lvcreate` and `zfs`.
pub const STORAGE_OPTIONS: &str =
    "StorDriver/Lvcreate* StorDriver/ZfscreateOptions StorDriver/ZfsSnapshotOptions";
/// Parts of such arguments that ask for encryption, redundancy or durability.
pub const PROTECTING: [&str; 7] =
    ["encryption", "copies", "sync=always", "raid", "mirror", "-m", "integrity"];

/// Below `DrbdOptions/`: the value that holdfast uses, and the others that are no safer. Any further one is refused.
pub const FIXED: [(&str, &str, &str); 15] = [
    ("Disk/disk-barrier", "no", ""),
    ("Disk/on-io-error", "detach", "pass_on"),
    ("ForceInitialSync*", "no", "yes"),
    ("Net/after-sb-*", "disconnect", "discard-* consensus"),
    ("Net/always-asbp", "no", "yes"),
    ("Net/fencing", "dont-care", ""),
    ("Net/rr-conflict", "retry-connect", "disconnect"),
    ("Net/tls", "no", ""),
    ("Resource/auto-promote", "yes", ""),
    ("Resource/on-no-data-accessible", "io-error", ""),
    ("Resource/on-suspended-primary-outdated", "force-secondary", "disconnect"),
    ("Resource/quorum", "majority", "no"),
    ("Resource/quorum-minimum-redundancy", "off", "1"),
    ("SkipDisk", "no", ""),
    ("auto-add-quorum-tiebreaker", "yes", "no"),
];

pub fn is_in(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it.strip_suffix('*').map_or(it == word, |start| word.starts_with(start)))
}

pub fn is_bookkeeping(key: &str) -> bool {
    is_in(BOOKKEEPING, key)
}

pub fn why_without_effect(key: &str) -> Option<&'static str> {
    WITHOUT_EFFECT.iter().find(|(_, keys)| is_in(keys, key)).map(|(why, _)| *why)
}
