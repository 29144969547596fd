# Made by holdfast for volume db (id 0123456789abcdef). Do not edit: it is written again.
# Without holdfast: `drbdadm up db` brings it up, `drbdadm down db` takes it down.
# Legs: box1=0/1 box2=1/1 (node id and life of each)
# Options: al-extents=6007 c-max-rate=200M max-buffers=8000 protocol=A verify-alg=crc32c
resource "db" {
    net {
        protocol C;
        max-buffers 8000;
        verify-alg crc32c;
        cram-hmac-alg sha256;
        shared-secret "00112233445566778899aabbccddeeff";
        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority.
        ping-timeout 20;
    }
    disk {
        on-io-error detach;
        c-min-rate 4M;
        c-fill-target 1M;
        al-extents 6007;
        c-max-rate 200M;
    }
    on "box1" {
        address ipv4 10.0.0.1:7000;
        volume 0 {
            device minor 1000;
            disk "/dev/holdfast-main/db.0";
            meta-disk internal;
        }
    }
    on "box2" {
        address ipv4 10.0.0.2:7000;
        volume 0 {
            device minor 1000;
            disk "/dev/holdfast-main/db.0";
            meta-disk internal;
        }
    }
}
