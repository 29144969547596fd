//! What a source's first bytes say about it. Each error continues a sentence that starts with the source's name.
//!
//! qemu-img opens data files and extents even to describe an image, so references to them are found here first.

use holdfast_edge::stream::is_stream;

use crate::migrate::import::options::Format;

/// So much of a source is examined.
pub(super) const HEAD_BYTES: u64 = 64 << 10;
/// The advice for an image that depends on other files.
pub(super) const FLATTEN: &str =
    "if you trust it, merge them with qemu-img convert -O qcow2 IMAGE NEW, and import NEW";

const CONVERT: &str = "convert it with qemu-img convert -O qcow2";
/// What is mistaken for a disk: offset, signature, name and remedy.
const OTHERS: [(usize, &[u8], &str, &str); 18] = [
    (0, b"\x1f\x8b\x08", "gzip data", "decompress it with zcat"),
    (0, b"\xfd7zXZ\0", "xz data", "decompress it with xzcat"),
    (0, b"\x28\xb5\x2f\xfd", "zstd data", "decompress it with zstdcat"),
    (0, b"\x50\x2a\x4d\x18", "zstd data", "decompress it with zstdcat"),
    (4, b"1AY&SY", "bzip2 data", "decompress it with bzcat"),
    (0, b"\x04\x22\x4d\x18", "lz4 data", "decompress it with lz4cat"),
    (0, b"\x5d\0\0", "lzma data", "decompress it with lzcat"),
    (0, b"\x89LZO\0", "lzop data", "decompress it with lzop -dc"),
    (0, b"PK\x03\x04", "a zip archive", "extract the disk with unzip"),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7z archive", "extract the disk with 7z x"),
    (257, b"ustar", "a tar or OVA archive", "extract the disk with tar -xf"),
    (0, b"VMA\0", "a Proxmox backup", "extract the disk with vma extract"),
    (0, b"vhdxfile", "a VHDX image", CONVERT),
    (0, b"conectix", "a VHD image", CONVERT),
    (64, b"\x7f\x10\xda\xbe", "a VDI image", CONVERT),
    (0, b"QED\0", "a QED image", CONVERT),
    (0, b"WithoutFreeSpace", "a Parallels image", CONVERT),
    (0, b"WithouFreSpacExt", "a Parallels image", CONVERT),
];
/// Endings of names that promise something else than a raw disk. A fixed VHD is one, with a footer.
const OTHER_ENDINGS: [&str; 18] = [
    "7z", "bz2", "gz", "hds", "lz4", "lzma", "lzo", "ova", "ovf", "qcow", "qed", "tar", "vdi", "vhdx", "vma",
    "xz", "zip", "zst",
];

/// A download that has failed often leaves a web page, and an OVF file only describes the disks.
fn is_markup(head: &[u8]) -> bool {
    let text = head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head).trim_ascii_start().to_ascii_lowercase();
    let begins = ["<?xml", "<!doctype", "<html"].iter().any(|tag| text.starts_with(tag.as_bytes()));
    begins && !head.contains(&0)
}

fn contains(head: &[u8], text: &str) -> bool {
    head.windows(text.len()).any(|window| window == text.as_bytes())
}

fn by_signature(head: &[u8]) -> Format {
    // A descriptor is text, which people edit.
    let text = head.split(|byte| *byte == 0).next().unwrap_or_default();
    let vmdk: [&[u8]; 3] = [b"KDMV", b"COWD", b"\xbe\xba\xfe\xca\0\0\0\0"];
    if head.starts_with(b"QFI\xfb") {
        Format::Qcow2
    } else if vmdk.iter().any(|magic| head.starts_with(magic)) || contains(text, "createType") {
        Format::Vmdk
    } else {
        Format::Raw
    }
}

/// The format of a file or pipe. Fails if it is not supported, or if the file's name contradicts it.
pub(super) fn detect(head: &[u8], file_name: &str) -> Result<Format, String> {
    let has = |at: usize, magic| head.get(at..).is_some_and(|rest| rest.starts_with(magic));
    if let Some((.., what, remedy)) = OTHERS.iter().find(|(at, magic, ..)| has(*at, *magic)) {
        return Err(format!("looks like {what}: {remedy}, or add --format raw to copy it as it is"));
    }
    if is_stream(head) {
        return Err("is a stream from holdfast send: use holdfast receive".to_owned());
    }
    if is_markup(head) {
        return Err("is a web page or an XML document, not a disk: check the download, or name the disk that it describes".to_owned());
    }

    let found = by_signature(head);
    let named = match file_name.to_ascii_lowercase().rsplit_once('.') {
        Some((_, "raw")) => Format::Raw,
        Some((_, "qcow2")) => Format::Qcow2,
        Some((stem, "vmdk")) if stem.ends_with("-flat") => Format::Raw,
        Some((_, "vmdk")) => Format::Vmdk,
        Some((_, ending)) if found == Format::Raw && OTHER_ENDINGS.contains(&ending) => {
            return Err(format!(
                "is named like a .{ending} file, but is not one: check it, or add --format raw to copy it as it is"
            ));
        }
        Some(_) | None => found,
    };
    if named != found {
        let (named, found) = (named.name(), found.name());
        return Err(format!(
            "is named like a {named} image, but looks like {found}: check it, and choose with --format"
        ));
    }
    Ok(found)
}

/// Fails unless qemu-img can open the image without another file or a key. It reports backing files itself.
pub(super) fn check_header(head: &[u8], format: Format) -> Result<(), String> {
    let number =
        |at: usize, bytes| head.iter().skip(at).take(bytes).fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    // With a capacity of 0, QEMU follows the embedded descriptor.
    let is_whole_vmdk = || {
        head.starts_with(b"KDMV")
            && number(12, 8) != 0
            && ["\"monolithicSparse\"", "\"streamOptimized\""].iter().any(|kind| contains(head, kind))
    };
    match format {
        Format::Raw => Ok(()),
        _ if by_signature(head) != format => {
            Err(format!("is not a {} image: leave --format out", format.name()))
        }
        // The version, and the incompatible feature "external data file".
        Format::Qcow2 if number(4, 4) >= 3 && number(72, 8) & 4 != 0 => {
            Err(format!("refers to another file, its data file: {FLATTEN}"))
        }
        Format::Qcow2 if number(32, 4) != 0 => {
            Err("is encrypted: decrypt it with qemu-img convert".to_owned())
        }
        Format::Vmdk if !is_whole_vmdk() => Err(format!(
            "refers to other files, or is one of several extents: import the -flat.vmdk file if that is the \
             only one, or, {FLATTEN}"
        )),
        Format::Qcow2 | Format::Vmdk => Ok(()),
    }
}
