# Made by holdfast for the cluster's own store (id 0000000000000000). Do not edit: it is written again.
# Without holdfast: `drbdadm up holdfast-meta` brings it up, `drbdadm down holdfast-meta` takes it down.
# Legs: box1=0/1 (node id and life of each)
resource "holdfast-meta" {
    net {
        protocol C;
        verify-alg crc32c;
        cram-hmac-alg sha256;
        shared-secret "1b26f03fad4bc37b9c9cd9cea119e227";
        # Its Primary is the leader: a dead one is found within two seconds.
        ping-int 1;
        ping-timeout 5;
    }
    disk {
        on-io-error detach;
        c-max-rate 1G;
        c-min-rate 4M;
        c-fill-target 1M;
    }
    on "box1" {
        address ipv4 10.77.0.1:7999;
        volume 0 {
            device minor 999;
            disk "/dev/holdfast-main/holdfast-meta";
            meta-disk internal;
        }
    }
    # There is no other replica; drbdadm wants two hosts, so this one is a word, and nobody is there.
    on "holdfast-nobody" {
        address ipv4 127.77.77.77:7999;
        volume 0 {
            device minor 999;
            disk "/dev/holdfast-main/holdfast-meta";
            meta-disk internal;
        }
    }
}
