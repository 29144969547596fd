//! The server around LINSTOR's calls: the built program, a sandbox, and clients on loopback.
#![allow(clippy::unwrap_used)]

mod api_server {
    mod access;
    mod browser;
    mod calls;
    mod installed;
    mod lab;
    mod limits;
    mod memory;
    mod page;
}
