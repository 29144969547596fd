# Made by holdfast for volume clone (id bc00834676299c33). Do not edit: it is written again.
# Without holdfast: `drbdadm up clone` brings it up, `drbdadm down clone` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "clone" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "c4b61a5562817541cce6a843ea60c0c4";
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
        before-resync-target "/usr/sbin/holdfast before-resync bc00834676299c33 60 || true";
    }
    on "box1" {
        address ipv4 10.77.0.1:7005;
        volume 0 {
            device minor 1005;
            disk "/dev/holdfast-thin/clone.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7005;
        volume 0 {
            device minor 1005;
            disk "/dev/holdfast-thin/clone.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
}
