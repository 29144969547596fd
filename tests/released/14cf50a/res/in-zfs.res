# Made by holdfast for volume in-zfs (id 3ccce841545deeae). Do not edit: it is written again.
# Without holdfast: `drbdadm up in-zfs` brings it up, `drbdadm down in-zfs` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "in-zfs" {
    net {
        protocol C;
        verify-alg crc32c;
        cram-hmac-alg sha256;
        shared-secret "1573c1d716c516ebf9c2b5cd1a75ddc5";
        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority.
        ping-timeout 20;
        # Each new link would wait as long. This is what it waits by default.
        socket-check-timeout 5;
    }
    disk {
        rs-discard-granularity 65536;
        on-io-error detach;
        c-max-rate 1G;
        c-min-rate 4M;
        c-fill-target 1M;
    }
    on "box1" {
        address ipv4 10.77.0.1:7002;
        volume 0 {
            device minor 1002;
            disk "/dev/holdfast-zfs/in-zfs.0";
            meta-disk internal;
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7002;
        volume 0 {
            device minor 1002;
            disk "/dev/holdfast-zfs/in-zfs.0";
            meta-disk internal;
        }
    }
}
