# Made by holdfast for volume db (id 0123456789abcdef). Do not edit: it is written again.
# Without holdfast: `drbdadm up db` brings it up, `drbdadm down db` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "db" {
    net {
        protocol C;
        verify-alg crc32c;
        cram-hmac-alg sha256;
        shared-secret "00112233445566778899aabbccddeeff";
        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority.
        ping-timeout 20;
    }
    disk {
        on-io-error detach;
        c-max-rate 1G;
        c-min-rate 4M;
        c-fill-target 1M;
    }
    on "box1" {
        address ipv6 [fd00::1]:7000;
        volume 0 {
            device minor 1000;
            disk "/dev/holdfast-main/db.0";
            meta-disk internal;
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv6 [::1]:7000;
        volume 0 {
            device minor 1000;
            disk "/dev/holdfast-main/db.0";
            meta-disk internal;
        }
    }
}
