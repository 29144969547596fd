# Made by holdfast for volume in-thin (id cd64a2923b926676). Do not edit: it is written again.
# Without holdfast: `drbdadm up in-thin` brings it up, `drbdadm down in-thin` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "in-thin" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "2b2de591cb917a44c5ae97c6d3100f9f";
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
        before-resync-target "/usr/sbin/holdfast before-resync cd64a2923b926676 60 || true";
    }
    on "box1" {
        address ipv4 10.77.0.1:7001;
        volume 0 {
            device minor 1001;
            disk "/dev/holdfast-thin/in-thin.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7001;
        volume 0 {
            device minor 1001;
            disk "/dev/holdfast-thin/in-thin.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
}
