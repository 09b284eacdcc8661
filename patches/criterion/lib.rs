//! Declares the trait that commonware implements for its own benchmarks.

pub mod async_executor {
    pub trait AsyncExecutor {
        fn block_on<T>(&self, future: impl Future<Output = T>) -> T;
    }
}
