//! Reductions: the functions of an aggregator, computed from a state of bounded size.

/// Distinct values that are kept for percentiles. Beyond: all are rounded toward zero, one bit of the mantissa at a
/// time.
const VALUES_MAX: usize = 512;

/// A function of `heronry#aggregate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Min,
    Max,
    Mean,
    Sum,
    Count,
    Last,
    /// By nearest rank, in thousandths of a percent: `p99.9` is 99 900.
    Percentile(u32),
}

/// The samples of one group in one window.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Reduction {
    #[prost(uint64, tag = "1")]
    count: u64,
    /// Items without a sample.
    #[prost(uint64, tag = "2")]
    pub(super) skipped: u64,
    #[prost(double, tag = "3")]
    min: f64,
    #[prost(double, tag = "4")]
    max: f64,
    #[prost(double, tag = "5")]
    sum: f64,
    /// The rounding error of `sum` (Neumaier's summation).
    #[prost(double, tag = "6")]
    compensation: f64,
    #[prost(double, tag = "7")]
    last: f64,
    /// When `last` was published, in microseconds.
    #[prost(uint64, tag = "8")]
    last_at: u64,
    /// Ascending; only when a percentile is wanted.
    #[prost(message, repeated, tag = "9")]
    histogram: Vec<Bucket>,
    /// Low bits that the values of the histogram have lost.
    #[prost(uint32, tag = "10")]
    lost_bits: u32,
    /// The node's default security label when the last sample came, up to which samples count. Not below feature level 17.
    #[prost(string, tag = "200")]
    pub(super) label: String,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Bucket {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(uint64, tag = "2")]
    count: u64,
}

impl Function {
    /// The function of that name. Each name is also a name for an XML attribute.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "min" => Self::Min,
            "max" => Self::Max,
            "mean" => Self::Mean,
            "sum" => Self::Sum,
            "count" => Self::Count,
            "last" => Self::Last,
            _ => {
                let is_decimal =
                    |text: &&str| text.len() <= 6 && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
                let percent: f64 = name.strip_prefix('p').filter(is_decimal)?.parse().ok()?;
                (percent <= 100.0).then(|| Self::Percentile((percent * 1000.0).round() as u32))?
            }
        })
    }
}

impl Reduction {
    /// Adds a sample that was published at this time.
    pub(super) fn add(&mut self, sample: f64, at: u64, for_percentiles: bool) {
        (self.min, self.max) = match self.count {
            0 => (sample, sample),
            _ => (self.min.min(sample), self.max.max(sample)),
        };
        self.count += 1;
        let (large, small) = if self.sum.abs() >= sample.abs() {
            (self.sum, sample)
        } else {
            (sample, self.sum)
        };
        self.sum = large + small;
        self.compensation += (large - self.sum) + small;
        if at >= self.last_at {
            (self.last, self.last_at) = (sample, at);
        }
        if for_percentiles {
            self.add_to_histogram(sample, 1);
        }
        while self.histogram.len() > VALUES_MAX {
            self.lost_bits += 1;
            for bucket in std::mem::take(&mut self.histogram) {
                self.add_to_histogram(bucket.value, bucket.count);
            }
        }
    }

    /// The value of a function; without samples only count and sum have one.
    pub(super) fn value(&self, function: Function) -> Option<f64> {
        let sum = self.sum + self.compensation;
        Some(match function {
            Function::Count => self.count as f64,
            Function::Sum => sum,
            _ if self.count == 0 => return None,
            Function::Min => self.min,
            Function::Max => self.max,
            Function::Mean => sum / self.count as f64,
            Function::Last => self.last,
            Function::Percentile(share) => {
                let mut rank = (u128::from(self.count) * u128::from(share)).div_ceil(100_000);
                let bucket = self.histogram.iter().find(|bucket| {
                    rank = rank.saturating_sub(bucket.count.into());
                    rank == 0
                });
                bucket?.value.max(self.min).min(self.max)
            }
        })
    }

    /// Whether percentiles are rounded.
    pub(super) fn is_rounded(&self) -> bool {
        self.lost_bits > 0
    }

    fn add_to_histogram(&mut self, value: f64, count: u64) {
        let value = f64::from_bits(value.to_bits() & u64::MAX.unbounded_shl(self.lost_bits));
        let index = self.histogram.partition_point(|bucket| bucket.value < value);
        match self.histogram.get_mut(index).filter(|bucket| bucket.value == value) {
            Some(bucket) => bucket.count += count,
            None => self.histogram.insert(index, Bucket { value, count }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reduced(samples: impl IntoIterator<Item = f64>) -> impl Fn(&str) -> f64 {
        let mut reduction = Reduction::default();
        samples.into_iter().for_each(|sample| reduction.add(sample, 0, true));
        assert!(reduction.histogram.len() <= VALUES_MAX);
        move |name| reduction.value(Function::named(name).unwrap()).unwrap()
    }

    proptest! {
        #[test]
        fn functions_equal_those_of_the_list(mut samples in prop::collection::vec(-200..200, 1..900), percent in 1..=100usize) {
            let value = reduced(samples.clone().into_iter().map(f64::from));
            let (count, sum, last) = (samples.len(), samples.iter().sum::<i32>(), samples[samples.len() - 1]);
            samples.sort_unstable();
            let expected = [samples[0], samples[count - 1], sum, last, samples[(count * percent).div_ceil(100) - 1]];
            prop_assert_eq!(["min", "max", "sum", "last", &format!("p{percent}")].map(&value), expected.map(f64::from));
            prop_assert_eq!(value("mean"), f64::from(sum) / count as f64);
        }
    }

    #[test]
    fn percentiles_of_many_distinct_values_are_rounded() {
        let value = reduced((1..=20_000).map(f64::from));
        assert!((9_700.0..=10_000.0).contains(&value("p50")), "{}", value("p50"));
    }

    #[test]
    fn small_samples_are_not_lost_beside_large_ones() {
        assert_eq!(reduced([1.0, 1e100, 1.0, -1e100])("sum"), 2.0);
    }

    #[test]
    fn other_names_are_no_functions() {
        assert_eq!(
            ["median", "p", "p101", "p+5", "p1e1", "pNaN"].map(Function::named),
            [None; 6]
        );
    }
}
