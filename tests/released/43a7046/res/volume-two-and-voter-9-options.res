# Made by holdfast for volume db (id 0123456789abcdef). Do not edit: it is written again.
# Without holdfast: `drbdadm up db` brings it up, `drbdadm down db` takes it down.
# Legs: box1=0/1 box2=1/1 box3=2/1 (node id and life of each)
# Options: al-extents=6007 c-max-rate=200M max-buffers=8000 protocol=A verify-alg=crc32c
resource "db" {
    options {
        auto-promote yes;
        quorum majority;
        # Unless chosen otherwise, an error is seen and ends; frozen I/O cannot even be killed.
        on-no-quorum io-error;
        on-no-data-accessible io-error;
    }
    net {
        max-buffers 8000;
        protocol A;
        verify-alg crc32c;
        cram-hmac-alg sha256;
        shared-secret "00112233445566778899aabbccddeeff";
        rr-conflict retry-connect;
        # A busy box may not answer for a moment (by default: half a second); without both peers there is no majority.
        ping-timeout 20;
    }
    disk {
        on-io-error detach;
        c-min-rate 4M;
        al-extents 6007;
        c-max-rate 200M;
    }
    on "box1" {
        node-id 0;
        address ipv4 10.0.0.1:7000;
        volume 0 {
            device minor 1000;
            disk "/dev/holdfast-main/db.0";
            meta-disk internal;
        }
    }
    on "box2" {
        node-id 1;
        address ipv4 10.0.0.2:7000;
        volume 0 {
            device minor 1000;
            disk "/dev/holdfast-main/db.0";
            meta-disk internal;
        }
    }
    on "box3" {
        node-id 2;
        address ipv4 10.0.0.3:7000;
        volume 0 {
            device minor 1000;
            disk none;
        }
    }
    connection { host "box1"; host "box2"; }
    connection { host "box1"; host "box3"; }
    connection { host "box2"; host "box3"; }
}
