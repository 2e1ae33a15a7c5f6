//! Has the C library's allocator, which RocksDB uses, give memory back. It is a crate so that the others can forbid
//! unsafe code.

/// Has freed blocks of 128 KiB or more go back to the kernel, unless `MALLOC_MMAP_THRESHOLD_` is set (mallopt(3)).
///
/// glibc starts with that threshold, but raises it to the largest block that was freed, and then keeps the memory of
/// flushed memtables for ever. With another C library this does nothing.
pub fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    if std::env::var_os("MALLOC_MMAP_THRESHOLD_").is_none() {
        // SAFETY: it takes two integers. `free` changes the same threshold from any thread.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, 128 << 10) };
    }
}

/// Gives free pages between small blocks back to the kernel (malloc_trim(3)). It locks each arena while it walks its
/// free blocks, so it is called seldom. With another C library this does nothing.
pub fn return_free_pages() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it takes an integer, and is thread-safe.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::sync::Mutex;

    /// Resident memory is that of the whole process.
    static ALONE: Mutex<()> = Mutex::new(());

    fn resident_kib() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let (_, rest) = status.split_once("RssAnon:").unwrap();
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    #[test]
    fn blocks_of_a_memtable_leave_the_process_although_small_ones_between_them_stay() {
        let _alone = ALONE.lock();
        super::return_large_blocks();
        let block = |bytes| black_box(vec![1_u8; bytes]);
        drop(block(2 << 20));
        let (large, _small): (Vec<_>, Vec<_>) = (0..32).map(|_| (block(1 << 20), block(4096))).unzip();
        let before = resident_kib();
        drop(large);
        assert!(resident_kib() + (24 << 10) < before);
    }

    #[test]
    fn blocks_of_a_cache_leave_the_process_although_a_later_one_stays() {
        let _alone = ALONE.lock();
        let mut blocks: Vec<_> = (0..8192).map(|_| black_box(vec![1_u8; 4096])).collect();
        let _last = blocks.pop();
        let before = resident_kib();
        drop(blocks);
        super::return_free_pages();
        assert!(resident_kib() + (24 << 10) < before);
    }
}
