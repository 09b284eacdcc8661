//! [`Trail`]: samples of the items that a reader has seen. After a recovery, they show where the
//! topic starts to differ from those items.
//!
//! Seeking by time is not enough, because the surviving server may have had earlier items that the
//! others never committed.

/// The number of samples at which they are thinned out. Thinning always leaves fewer.
const MAX_SAMPLES: usize = 1_024;
/// After thinning, the gap between two samples is at most their distance from the latest offset
/// divided by this, or one page.
const DENSITY: u64 = 8;

pub(super) struct Trail {
    start: u64,
    /// The offset and time of the last item of each sampled page.
    samples: Vec<(u64, u64)>,
}

impl Trail {
    pub(super) const fn new(start: u64) -> Self {
        Self {
            start,
            samples: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, offset: u64, time: u64) {
        self.samples
            .truncate(self.samples.partition_point(|sample| sample.0 < offset));
        self.samples.push((offset, time));
        if self.samples.len() > MAX_SAMPLES {
            let mut kept = vec![self.samples[0]];
            for pair in self.samples[1..].windows(2) {
                if pair[1].0 - kept[kept.len() - 1].0 > (offset - pair[1].0) / DENSITY {
                    kept.push(pair[0]);
                }
            }
            kept.push((offset, time));
            self.samples = kept;
        }
    }

    /// Returns an offset, at most `limit`, before which the topic is unchanged. `time_of` returns
    /// the time of the item at an offset, or `None` if retention has removed it.
    pub(super) async fn rewind<E, F: Future<Output = Result<Option<u64>, E>>>(
        &mut self,
        limit: u64,
        time_of: impl Fn(u64) -> F,
    ) -> Result<u64, E> {
        self.start = self.start.min(limit);
        while let Some(&(offset, time)) = self.samples.last() {
            if offset < limit && time_of(offset).await?.is_none_or(|now| now == time) {
                return Ok(offset + 1);
            }
            self.samples.pop();
        }
        Ok(self.start)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, futures::FutureExt, mosaik_primitives::prng::Prng};

    #[test]
    fn a_reader_misses_no_replaced_item_and_repeats_few() {
        for seed in 0..200 {
            let mut random = Prng::new(seed);
            let (mut trail, mut end, page) = (Trail::new(0), 0, 1 + random.next() % 50);
            for _ in 0..=random.next() % 5_000 {
                end += 1 + random.next() % page;
                trail.note(end - 1, end - 1);
                assert!(trail.samples.len() <= MAX_SAMPLES);
            }
            let common = random.next() % (end + 1);
            let limit = common + random.next() % (end + 1 - common);
            let time_of = |offset| {
                core::future::ready(Ok::<_, ()>(Some(offset + u64::from(offset >= common))))
            };
            let first = trail
                .rewind(limit, time_of)
                .now_or_never()
                .unwrap()
                .unwrap();
            assert!(
                first <= common && common - first <= page.max((end - common) / DENSITY),
                "seed {seed}: {first}, {common}, {end}"
            );
        }
    }
}
