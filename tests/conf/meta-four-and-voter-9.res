# Made by holdfast for the cluster's own store (id 0000000000000000). Do not edit: it is written again.
# Without holdfast: `drbdadm up holdfast-meta` brings it up, `drbdadm down holdfast-meta` takes it down.
# Legs: box1=0/1 box2=1/1 box3=2/1 box4=3/1 box5=4/1 (node id and life of each)
resource "holdfast-meta" {
    options {
        auto-promote no;
        quorum majority;
        # Unless chosen otherwise, an error is seen and ends; frozen I/O cannot even be killed.
        on-no-quorum io-error;
        on-no-data-accessible io-error;
        on-suspended-primary-outdated force-secondary;
    }
    net {
        protocol C;
        verify-alg crc32c;
        cram-hmac-alg sha256;
        shared-secret "00112233445566778899aabbccddeeff";
        rr-conflict retry-connect;
        # Its Primary is the leader: a dead one is found within two seconds.
        ping-int 1;
        ping-timeout 5;
    }
    disk {
        on-io-error detach;
        c-max-rate 1G;
        c-min-rate 4M;
    }
    on "box1" {
        node-id 0;
        address ipv4 10.0.0.1:7999;
        volume 0 {
            device minor 999;
            disk "/dev/holdfast-main/holdfast-meta";
            meta-disk internal;
        }
    }
    on "box2" {
        node-id 1;
        address ipv4 10.0.0.2:7999;
        volume 0 {
            device minor 999;
            disk "/dev/holdfast-main/holdfast-meta";
            meta-disk internal;
        }
    }
    on "box3" {
        node-id 2;
        address ipv4 10.0.0.3:7999;
        volume 0 {
            device minor 999;
            disk "/dev/holdfast-main/holdfast-meta";
            meta-disk internal;
        }
    }
    on "box4" {
        node-id 3;
        address ipv4 10.0.0.4:7999;
        volume 0 {
            device minor 999;
            disk "/dev/holdfast-main/holdfast-meta";
            meta-disk internal;
        }
    }
    on "box5" {
        node-id 4;
        address ipv4 10.0.0.5:7999;
        volume 0 {
            device minor 999;
            disk none;
        }
    }
    connection { host "box1"; host "box2"; }
    connection { host "box1"; host "box3"; }
    connection { host "box1"; host "box4"; }
    connection { host "box1"; host "box5"; }
    connection { host "box2"; host "box3"; }
    connection { host "box2"; host "box4"; }
    connection { host "box2"; host "box5"; }
    connection { host "box3"; host "box4"; }
    connection { host "box3"; host "box5"; }
    connection { host "box4"; host "box5"; }
}
