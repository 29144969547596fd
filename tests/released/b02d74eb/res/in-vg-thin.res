# Made by holdfast for volume in-vg-thin (id f8e1e8772ea4d9f8). Do not edit: it is written again.
# Without holdfast: `drbdadm up in-vg-thin` brings it up, `drbdadm down in-vg-thin` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "in-vg-thin" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "9a2ccab9288f8582fd9a5982aa66705a";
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
    handlers {
        before-resync-target "/usr/sbin/holdfast before-resync f8e1e8772ea4d9f8 60 || true";
    }
    on "box1" {
        address ipv4 10.77.0.1:7004;
        volume 0 {
            device minor 1004;
            disk "/dev/holdfast-vg-thin/in-vg-thin.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7004;
        volume 0 {
            device minor 1004;
            disk "/dev/holdfast-vg-thin/in-vg-thin.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
}
