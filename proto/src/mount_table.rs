//! Reads the text of `/proc/self/mountinfo`.

/// The types of file systems whose data is on other hosts.
const REMOTE_TYPES: [&str; 19] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ceph",
    "lustre",
    "gpfs",
    "beegfs",
    "afs",
    "gfs2",
    "ocfs2",
    "9p",
    "virtiofs",
    "fuse.ceph-fuse",
    "fuse.glusterfs",
    "fuse.juicefs",
    "fuse.s3fs",
    "fuse.gcsfuse",
    "fuse.sshfs",
];

/// A mounted file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileSystem<'a> {
    /// Its type, such as `ext4`.
    pub kind: &'a str,
    /// Its source and its options.
    details: &'a str,
}

impl<'a> FileSystem<'a> {
    /// The one whose files have this device number.
    pub fn of_device(mountinfo: &'a str, device: u64) -> Option<Self> {
        let major = (device >> 8) & 0xFFF | (device >> 32) & 0xFFFF_F000;
        let minor = device & 0xFF | (device >> 12) & 0xFFFF_FF00;
        let number = format!("{major}:{minor}");
        let line = mountinfo.lines().find(|line| line.split(' ').nth(2) == Some(&number))?;
        let (kind, details) = line.split_once(" - ")?.1.split_once(' ')?;
        Some(Self { kind, details })
    }

    /// Whether its type is that of a network or cluster file system.
    pub fn is_remote(self) -> bool {
        REMOTE_TYPES.contains(&self.kind)
    }

    /// The address of its server, if its options have one.
    pub fn server(self) -> Option<std::net::IpAddr> {
        self.details.split([' ', ',']).find_map(|option| option.strip_prefix("addr=")?.parse().ok())
    }
}
