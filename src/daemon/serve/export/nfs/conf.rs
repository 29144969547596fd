//! PURE: Ganesha's configuration, as in ganesha-config(8). It holds no text that a user has typed.

use std::{net::IpAddr, path::Path};

use holdfast_model::values::{
    names::VolumeId,
    service::{Network, Squash},
};

/// A client that is silent for so long loses its locks. An idle one renews after two thirds, and only then
/// notices a failover. The last third has to outlast the time that a box keeps serving without a link.
const LEASE_S: u32 = 45;
/// The longest wait for clients to reclaim their state. Without NLM it ends once all have.
const GRACE_S: u32 = 60;

/// What differs between servers.
pub struct Conf<'a> {
    pub id: &'a VolumeId,
    pub ip: IpAddr,
    pub allow: &'a [Network],
    pub squash: Squash,
    /// The exported directory.
    pub root: &'a Path,
    /// The directory of the client records.
    pub records: &'a Path,
    /// Whether programs on the box may change files too, so that Ganesha must not cache.
    pub is_shared: bool,
}

impl Conf<'_> {
    /// The file's content.
    pub fn text(&self) -> String {
        let (id, ip, squash) = (self.id.as_str(), self.ip, self.squash.name());
        let (root, records) = (self.root.display(), self.records.display());
        // Ganesha cannot parse /0.
        let client =
            |network: &Network| if network.prefix() == 0 { "*".to_owned() } else { network.to_string() };
        let clients = self.allow.iter().map(client).collect::<Vec<_>>().join(", ");
        let cache = if self.is_shared {
            "MDCACHE { Dir_Chunk = 0; }\nEXPORT_DEFAULTS { Attr_Expiration_Time = 0; }\n"
        } else {
            ""
        };
        format!(
            r#"NFS_CORE_PARAM {{
    Bind_Addr = {ip};
    Protocols = 4;
    Enable_UDP = false;
    Enable_NLM = false;
    Enable_RQUOTA = false;
    Clustered = false;
}}
NFS_KRB5 {{ Active_krb5 = false; }}
NFSv4 {{
    Minor_Versions = 1, 2;
    Server_Scope = "holdfast-{id}";
    Server_Owner = "holdfast-{id}";
    RecoveryBackend = fs;
    RecoveryRoot = "{records}";
    Lease_Lifetime = {LEASE_S};
    Grace_Period = {GRACE_S};
    # Owners do not depend on a box's users.
    Only_Numeric_Owners = true;
    UseGetpwnam = true;
}}
{cache}EXPORT {{
    Export_Id = 1;
    Path = "{root}";
    Pseudo = "/";
    Protocols = 4;
    Transports = TCP;
    SecType = sys;
    # Otherwise any user of a client could claim to be another.
    PrivilegedPort = true;
    Squash = {squash};
    Anonymous_Uid = 65534;
    Anonymous_Gid = 65534;
    Access_Type = None;
    CLIENT {{ Clients = {clients}; Protocols = 4; Access_Type = RW; }}
    FSAL {{ Name = VFS; }}
}}
LOG {{
    Components {{ DBUS = FATAL; }}
    Format {{
        Date_Format = none; Time_Format = none; Epoch = false; Hostname = false; Progname = false;
        Pid = false; Thread_Name = false; File_Name = false; Line_Num = false; Function_Name = false;
    }}
}}
"#
        )
    }
}
