# Made by holdfast for volume nvme (id f05ee2ea89ca1103). Do not edit: it is written again.
# Without holdfast: `drbdadm up nvme` brings it up, `drbdadm down nvme` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "nvme" {
    net {
        protocol C;
        verify-alg crc32c;
        max-buffers 8000;
        cram-hmac-alg sha256;
        shared-secret "c8813d17cf556df6fec14c6b2d30bfeb";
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
        address ipv4 10.77.0.1:7010;
        volume 0 {
            device minor 1010;
            disk "/dev/holdfast-main/nvme.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7010;
        volume 0 {
            device minor 1010;
            disk "/dev/holdfast-main/nvme.0";
            meta-disk internal;
            disk { size 16384s; }
        }
    }
}
