//! Declares what commonware calls for compressed journals. Simplex does not compress its journal.

fn absent() -> ! {
    panic!("this build has no zstd; see patches/README.md")
}

pub mod bulk {
    use std::{io::Result, marker::PhantomData};

    pub struct Decompressor<'a>(PhantomData<&'a ()>);

    impl Decompressor<'_> {
        pub fn new() -> Result<Self> {
            crate::absent()
        }

        pub fn decompress(&mut self, _frame: &[u8], _capacity: usize) -> Result<Vec<u8>> {
            crate::absent()
        }
    }
}

pub mod zstd_safe {
    use std::{io::Result, marker::PhantomData};

    pub struct CCtx<'a>(PhantomData<&'a ()>);

    impl CCtx<'_> {
        pub fn try_create() -> Option<Self> {
            crate::absent()
        }

        pub fn compress<W>(&mut self, _output: &mut W, _data: &[u8], _level: i32) -> Result<usize> {
            crate::absent()
        }
    }

    pub fn compress_bound(_len: usize) -> usize {
        crate::absent()
    }

    pub fn get_frame_content_size(_frame: &[u8]) -> Result<Option<u64>> {
        crate::absent()
    }
}
