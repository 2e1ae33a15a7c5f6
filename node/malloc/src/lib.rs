//! A setting of the C library's allocator, which RocksDB uses. It is a crate so that `node` can forbid unsafe code.

/// Has freed blocks of 128 KiB or more go back to the kernel, unless `MALLOC_MMAP_THRESHOLD_` is set (mallopt(3)).
///
/// glibc starts with that threshold, but raises it to the largest block that was freed, and then keeps the memory of flushed memtables
/// for ever. With another C library this does nothing.
pub fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    if std::env::var_os("MALLOC_MMAP_THRESHOLD_").is_none() {
        // SAFETY: it takes two integers. `free` changes the same threshold from any thread.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, 128 << 10) };
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    fn resident_kib() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let (_, rest) = status.split_once("RssAnon:").unwrap();
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    #[test]
    fn blocks_of_a_memtable_leave_the_process_although_small_ones_between_them_stay() {
        super::return_large_blocks();
        let block = |bytes| black_box(vec![1_u8; bytes]);
        drop(block(2 << 20));
        let (large, _small): (Vec<_>, Vec<_>) = (0..32).map(|_| (block(1 << 20), block(4096))).unzip();
        let before = resident_kib();
        drop(large);
        assert!(resident_kib() + (24 << 10) < before);
    }
}
