# Made by holdfast for volume in-vg-thick (id e4081de5814b04b4). Do not edit: it is written again.
# Without holdfast: `drbdadm up in-vg-thick` brings it up, `drbdadm down in-vg-thick` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "in-vg-thick" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "66fe332b585b4c57eea869c6d89c865a";
        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority.
        ping-timeout 20;
        # Each new link would wait as long. This is what it waits by default.
        socket-check-timeout 5;
    }
    disk {
        on-io-error detach;
        c-max-rate 1G;
        c-min-rate 4M;
        c-fill-target 1M;
    }
    on "box1" {
        address ipv4 10.77.0.1:7002;
        volume 0 {
            device minor 1002;
            disk "/dev/holdfast-vg-thick/in-vg-thick.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7002;
        volume 0 {
            device minor 1002;
            disk "/dev/holdfast-vg-thick/in-vg-thick.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
}
