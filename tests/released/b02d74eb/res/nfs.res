# Made by holdfast for volume nfs (id 101b47e914d4feb7). Do not edit: it is written again.
# Without holdfast: `drbdadm up nfs` brings it up, `drbdadm down nfs` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "nfs" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "0b6849d5306aa083bd70d1632358c71a";
        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority.
        ping-timeout 20;
        # Each new link would wait as long. This is what it waits by default.
        socket-check-timeout 5;
        # Clients wait while a dead box goes unnoticed.
        ping-int 2;
    }
    disk {
        on-io-error detach;
        c-max-rate 1G;
        c-min-rate 4M;
        c-fill-target 1M;
    }
    on "box1" {
        address ipv4 10.77.0.1:7008;
        volume 0 {
            device minor 1008;
            disk "/dev/holdfast-main/nfs.0";
            meta-disk internal;
            disk { size 32768s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7008;
        volume 0 {
            device minor 1008;
            disk "/dev/holdfast-main/nfs.0";
            meta-disk internal;
            disk { size 32768s; }
        }
    }
}
