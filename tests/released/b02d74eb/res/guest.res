# Made by holdfast for volume guest (id 2f15320f86ab916d). Do not edit: it is written again.
# Without holdfast: `drbdadm up guest` brings it up, `drbdadm down guest` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "guest" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "52a8fbca4c92101028511e30d7cb0305";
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
        before-resync-target "/usr/sbin/holdfast before-resync 2f15320f86ab916d 60 || true";
    }
    on "box1" {
        address ipv4 10.77.0.1:7006;
        volume 0 {
            device minor 1006;
            disk "/dev/holdfast-thin/guest.0";
            meta-disk internal;
            disk { size 32768s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7006;
        volume 0 {
            device minor 1006;
            disk "/dev/holdfast-thin/guest.0";
            meta-disk internal;
            disk { size 32768s; }
        }
    }
}
