//! Plots: lines over two axes, as SVG.

use std::fmt::Write as _;

use serde::Deserialize;

use super::escape;

const SIZE: (f64, f64) = (520.0, 260.0);
/// The area of the lines, in the units of `SIZE`.
const LEFT: f64 = 52.0;
const RIGHT: f64 = 500.0;
const TOP: f64 = 10.0;
const BOTTOM: f64 = 220.0;
/// The colours that `style.css` has. Further lines are dashed.
const COLOURS: usize = 6;
/// A line with up to so many points has them marked.
const MARKED_MAX: usize = 20;
/// A linear axis has about so many intervals.
const INTERVALS: f64 = 5.0;

/// Lines with common axes.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plot {
    /// What the values are, with their unit.
    pub title: String,
    /// What the horizontal axis is.
    pub x: String,
    /// Whether the horizontal axis is logarithmic. Points that are not above zero are then left out.
    #[serde(default)]
    pub log_x: bool,
    /// The same for the vertical axis. A linear one begins at zero.
    #[serde(default)]
    pub log_y: bool,
    /// A line's position decides its colour, so one without points keeps those of the others.
    pub lines: Vec<Line>,
}

/// One series of values.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Line {
    /// For the legend.
    pub name: String,
    /// `(x, y)`, from left to right. Negative ones are left out.
    pub points: Vec<(f64, f64)>,
}

/// The round values that an axis is marked with; at least two, ascending.
struct Axis {
    ticks: Vec<f64>,
    is_log: bool,
}

impl Plot {
    /// The figure with its heading and legend; `None` without a point.
    pub(super) fn html(&self) -> Option<String> {
        let fits = |value: f64, is_log: bool| value.is_finite() && (value > 0.0 || value == 0.0 && !is_log);
        let shown = |line: &Line| -> Vec<(f64, f64)> {
            let points = line.points.iter().copied();
            points
                .filter(|&(x, y)| fits(x, self.log_x) && fits(y, self.log_y))
                .collect()
        };
        let lines: Vec<_> = self.lines.iter().map(shown).collect();
        let x = Axis::around(lines.iter().flatten().map(|point| point.0), self.log_x)?;
        let y = Axis::around(lines.iter().flatten().map(|point| point.1), self.log_y)?;
        let (mut legend, mut svg) = (String::new(), grid(&x, &y, &self.x));
        for (index, (line, points)) in self.lines.iter().zip(&lines).enumerate() {
            if points.is_empty() {
                continue;
            }
            let style = format!("style=\"color:var(--line{})\"", index % COLOURS);
            let (sample, dashes) = if index < COLOURS {
                ("━", "none")
            } else {
                ("╍", "5 3")
            };
            let placed = |&(a, b): &(f64, f64)| (x.place(a, LEFT, RIGHT), y.place(b, BOTTOM, TOP));
            let line_html = polyline(&points.iter().map(placed).collect::<Vec<_>>());
            // Writing to a string does not fail.
            let _ = write!(legend, "<span {style}>{sample}&#160;{}</span> ", escape(&line.name));
            let _ = writeln!(svg, "<g {style} stroke-dasharray=\"{dashes}\">{line_html}</g>");
        }
        let (title, (width, height)) = (escape(&self.title), SIZE);
        Some(format!(
            "<figure><figcaption><h2>{title}</h2>{legend}</figcaption>\n\
             <svg viewBox=\"0 0 {width} {height}\" role=\"img\" aria-label=\"{title}\">\n{svg}</svg></figure>"
        ))
    }
}

impl Axis {
    /// `None` without a value.
    fn around(values: impl Iterator<Item = f64> + Clone, is_log: bool) -> Option<Self> {
        let (low, high) = (values.clone().reduce(f64::min)?, values.reduce(f64::max)?);
        let ticks = if is_log {
            let first = low.log10().floor() as i32;
            let last = (high.log10().ceil() as i32).max(first + 1);
            (first..=last).map(|power| 10_f64.powi(power)).collect()
        } else {
            let high = if high.is_normal() { high } else { 1.0 };
            let power = 10_f64.powf((high / INTERVALS).log10().floor());
            let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
            let step = steps
                .find(|step| high / step <= INTERVALS + 1.0)
                .unwrap_or(10.0 * power);
            (0..=(high / step).ceil() as u32)
                .map(|index| f64::from(index) * step)
                .collect()
        };
        Some(Self { ticks, is_log })
    }

    /// Where a value is between the ends of the axis.
    fn place(&self, value: f64, start: f64, end: f64) -> f64 {
        let scaled = |value: f64| if self.is_log { value.log10() } else { value };
        let (low, high) = (scaled(self.ticks[0]), scaled(self.ticks[self.ticks.len() - 1]));
        start + (end - start) * (scaled(value) - low) / (high - low)
    }
}

fn grid(x: &Axis, y: &Axis, x_name: &str) -> String {
    let label = |x: f64, y: f64, anchor: &str, text: &str| {
        format!("<text x=\"{x:.0}\" y=\"{y:.0}\" text-anchor=\"{anchor}\">{text}</text>\n")
    };
    let mut svg = label(f64::midpoint(LEFT, RIGHT), BOTTOM + 34.0, "middle", &escape(x_name));
    for &tick in &x.ticks {
        svg += &label(x.place(tick, LEFT, RIGHT), BOTTOM + 17.0, "middle", &short(tick));
    }
    for &tick in &y.ticks {
        let height = y.place(tick, BOTTOM, TOP);
        let _ = write!(svg, "<path d=\"M{LEFT} {height:.1}H{RIGHT}\"/>");
        svg += &label(LEFT - 7.0, height + 4.0, "end", &short(tick));
    }
    svg
}

fn polyline(points: &[(f64, f64)]) -> String {
    let (mut list, mut marks) = (String::new(), String::new());
    for (x, y) in points {
        let _ = write!(list, "{x:.1},{y:.1} ");
        if points.len() <= MARKED_MAX {
            let _ = write!(marks, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"2.5\"/>");
        }
    }
    format!("<polyline points=\"{}\"/>{marks}", list.trim_end())
}

/// A tick's value in few characters.
fn short(value: f64) -> String {
    let (value, unit) = match value {
        large if large >= 1e6 => (large / 1e6, " M"),
        some if some >= 1e4 => (some / 1e3, " k"),
        small => (small, ""),
    };
    format!("{}{unit}", (value * 1e6).round() / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticks(values: &[f64], is_log: bool) -> String {
        let axis = Axis::around(values.iter().copied(), is_log).expect("values");
        axis.ticks.into_iter().map(short).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn axes_have_round_ticks_around_all_values() {
        assert_eq!(ticks(&[3.0, 95_000.0], false), "0, 20 k, 40 k, 60 k, 80 k, 100 k");
        assert_eq!(ticks(&[0.35], false), "0, 0.1, 0.2, 0.3, 0.4");
        assert_eq!(ticks(&[0.0], false), "0, 0.2, 0.4, 0.6, 0.8, 1");
        assert_eq!(ticks(&[0.3, 45.0], true), "0.1, 1, 10, 100");
        assert_eq!(ticks(&[10.0], true), "10, 100");
    }

    #[test]
    fn a_point_that_has_no_place_is_left_out() {
        let plot = |points| Plot {
            log_y: true,
            lines: vec![Line {
                name: String::new(),
                points,
            }],
            ..Plot::default()
        };
        let html = plot(vec![(0.0, 1.0), (0.5, 0.0), (0.7, f64::NAN), (1.0, 10.0)]).html();
        assert!(html.expect("a plot").contains("points=\"52.0,220.0 500.0,10.0\""));
        assert_eq!(plot(vec![(1.0, 0.0)]).html(), None);
    }
}
