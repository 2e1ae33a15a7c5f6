//! City of the bikes: a grid of streets, stations, and areas without coverage.

/// Metres east and south of the north-western corner.
pub(super) type Position = [f64; 2];

/// Metres between two streets.
pub(super) const BLOCK: f64 = 100.0;

/// Blocks from west to east, and from north to south.
pub(super) const BLOCKS: [usize; 2] = [24, 16];

pub(super) const STATIONS: usize = 12;

/// Centre and radius of each area without coverage.
pub(super) const DEAD_ZONES: [(Position, f64); 3] = [
    ([600.0, 520.0], 170.0),
    ([1780.0, 1080.0], 210.0),
    ([1230.0, 180.0], 120.0),
];

pub(super) fn station(number: usize) -> Position {
    [3 + 6 * (number % 4), 3 + 5 * (number % STATIONS / 4)].map(|street| street as f64 * BLOCK)
}

/// A crossing that looks random and depends on `seed` alone.
pub(super) fn crossing(seed: usize) -> Position {
    [seed * 7 % (BLOCKS[0] + 1), seed * 11 % (BLOCKS[1] + 1)].map(|street| street as f64 * BLOCK)
}

pub(super) fn has_coverage([x, y]: Position) -> bool {
    DEAD_ZONES
        .iter()
        .all(|([centre_x, centre_y], radius)| (x - centre_x).hypot(y - centre_y) > *radius)
}
