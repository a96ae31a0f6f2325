//! Reads the other side's structs, which may have another minor version. They are copied by their declared size, and no
//! reference to one is created before that size is known.

use std::{mem::MaybeUninit, ptr};

/// Copies a struct into this version's layout. Members that are newer than the other side are zeroed, which marks their
/// functions as missing. The error is the declared size, if that is less than `least`.
///
/// # Safety
/// `raw` points to a struct of this crate's layout that begins with its size, and that many bytes are readable. Zeros
/// are valid for its missing members.
pub(super) unsafe fn copied<T>(raw: *const T, least: usize) -> Result<T, u32> {
    // SAFETY: every version of the struct begins with its size.
    let size = unsafe { raw.cast::<u32>().read_unaligned() };
    if (size as usize) < least {
        return Err(size);
    }
    // SAFETY: by contract.
    Ok(unsafe { first_bytes(raw, size as usize) })
}

/// The first `size` bytes of a struct, padded with zeros.
///
/// # Safety
/// `raw` points to that many bytes, and zeros are valid for the struct's missing members.
pub(super) unsafe fn first_bytes<T>(raw: *const T, size: usize) -> T {
    let mut whole = MaybeUninit::<T>::zeroed();
    // SAFETY: both are at least that long, by contract.
    unsafe {
        ptr::copy_nonoverlapping(raw.cast::<u8>(), whole.as_mut_ptr().cast::<u8>(), size.min(size_of::<T>()));
        whole.assume_init()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[repr(C)]
    struct Newer {
        size: u32,
        first: u32,
        later: u64,
    }

    #[test]
    fn members_of_a_newer_version_are_zeroed() {
        // Arbitrary bytes may follow the struct.
        let older = Newer { size: 8, first: 5, later: 77 };
        // SAFETY: it has more than the 8 bytes that it declares.
        let copied = |least| unsafe { copied(&raw const older, least) };
        let newer = copied(8).unwrap_or_else(|size| panic!("{size}"));
        assert_eq!((newer.size, newer.first, newer.later), (8, 5, 0));
        assert_eq!(copied(12).err(), Some(8));
    }
}
