# A guest of one sector. It reads sector 1, checks that it has the last number, and writes the next one, until its power button is pressed.
# To the serial port it sends the low 7 bits of each acknowledged number, or STALE or FAILED, after which it halts.
.code16
.set SECTOR, 0x8000
.set STALE, 0x80
.set FAILED, 0x81
# ACPI's PM1a registers, where SeaBIOS puts them.
.set STATUS, 0x600
.set ENABLE, 0x602
.set CONTROL, 0x604
.set BUTTON, 0x100

    xor %ax, %ax; mov %ax, %ds; mov %ax, %ss; mov $0x7000, %sp; sti
    mov $ENABLE, %dx; mov $BUTTON, %ax; out %ax, %dx
    call read; mov SECTOR, %edi

next:
    call read; mov $STALE, %al; cmp SECTOR, %edi; jne stop
    inc %edi; mov %edi, SECTOR; mov $0x4300, %ax; call disk
    mov %di, %ax; and $0x7f, %al; call send
    hlt; hlt
    mov $STATUS, %dx; in %dx, %ax; test $BUTTON, %ax; jz next
    mov $CONTROL, %dx; mov $0x2000, %ax; out %ax, %dx; jmp halt

read: mov $0x4200, %ax
disk: mov $packet, %si; mov $0x80, %dl; int $0x13; mov $FAILED, %al; jc stop; ret
send: mov $0x3f8, %dx; out %al, %dx; ret
stop: call send
halt: hlt; jmp halt

packet: .word 16, 1, SECTOR, 0; .quad 1
.org 510; .word 0xaa55
