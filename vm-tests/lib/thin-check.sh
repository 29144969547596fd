# Commands for a box, for the scripts about a thin pool's check.
# shellcheck shell=bash

# slow_thin_check COMMAND: LVM's full check notes its device in /root/full-checks, and runs only if COMMAND succeeds.
slow_thin_check() {
    cat <<SCRIPT
cat >/root/slow-check <<'WRAPPER'
#!/bin/sh
PATH=/usr/sbin:/usr/bin
case "\$*" in
*--skip-mappings*) ;;
*) echo "\$*" >>/root/full-checks; sync /root/full-checks; { $1; } || exit 1 ;;
esac
exec thin_check "\$@"
WRAPPER
chmod +x /root/slow-check && : >/root/full-checks &&
    echo 'global/thin_check_executable="/root/slow-check"' >>/etc/lvm/lvmlocal.conf && sync
SCRIPT
}

# flag_thin_pool VG: deactivates the group's thin pool, and sets needs_check as the kernel does after a metadata error. The
# superblock begins with a CRC-32C of its remainder, and the flags (dm-thin-metadata.c).
flag_thin_pool() {
    cat <<SCRIPT
table=\$(dmsetup table ${1//-/--}-holdfast--thin_tmeta) &&
lvchange -an --config 'global/thin_check_executable=""' -S 'segtype=~thin' $1 &&
echo "\$table" | dmsetup create flagged && perl -e '
    open my \$disk, "+<", "/dev/mapper/flagged" or die; sysread \$disk, my \$block, 4096 or die;
    my (\$rest, \$crc) = (pack("V", 1) . substr(\$block, 8), 0xffffffff);
    for my \$byte (unpack "C*", \$rest) { \$crc ^= \$byte; \$crc = \$crc >> 1 ^ (\$crc & 1) * 0x82f63b78 for 1 .. 8 }
    sysseek \$disk, 0, 0; syswrite \$disk, pack("V", \$crc ^ 160774) . \$rest or die' &&
sync /dev/mapper/flagged && dmsetup remove --retry flagged
SCRIPT
}
