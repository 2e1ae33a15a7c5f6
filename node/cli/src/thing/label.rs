//! `heronry thing qr`: the label with which an owner claims a thing. A label needs no running broker.

use clap::{Args, ValueEnum};
use heronry_node_admin::things::tag_name;
use heronry_xmpp::{
    jid::BareJid,
    stanza::StanzaError,
    xep::iot::{TagValue, Tags, malformed},
};
use qrcode::{
    EcLevel, QrCode, Version,
    bits::Bits,
    render::{svg, unicode::Dense1x2},
};
use serde_json::json;

use crate::{Failure, output::Form, printable, write_line};

#[derive(Debug, Args)]
pub(crate) struct QrArgs {
    /// The tags that the thing registers. '#NAME=1.2' is a number; V, LAT, LON and ALT always are
    #[arg(value_name = "NAME=VALUE", required = true)]
    tags: Vec<String>,
    /// Name the registry in the code, such as things.example.org
    #[arg(long, value_name = "JID", value_parser = BareJid::parse, conflicts_with = "xep")]
    registry: Option<BareJid>,
    /// Encode the text of XEP-0347 §3.9 instead of an iotdisco: URI
    #[arg(long)]
    xep: bool,
    /// What to print
    #[arg(long, value_enum, default_value = "terminal")]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// The code for a dark terminal, and its text
    Terminal,
    /// An image for a label printer
    Svg,
    /// Only the text
    Text,
}

pub(super) fn qr(args: &QrArgs, form: Form) -> Result<(), Failure> {
    let tags = tags(&args.tags)?;
    if tags.get(Tags::KEY).is_none() {
        return Err(Failure::usage(
            "add the thing's secret as KEY=…: without one, its other tags are enough to claim it",
        ));
    }
    let text = if args.xep {
        tags.to_xep_label()
    } else {
        tags.to_uri(args.registry.as_ref())
    };
    let code = encoded(&text).ok_or_else(|| Failure::usage("the tags are too long for a QR code"))?;
    let label = match args.format {
        _ if form.json => json!({ "text": text, "svg": code.render::<svg::Color<'_>>().build() }).to_string(),
        Format::Text => text,
        Format::Svg => code.render::<svg::Color<'_>>().build(),
        Format::Terminal => {
            let image = code
                .render()
                .dark_color(Dense1x2::Light)
                .light_color(Dense1x2::Dark)
                .build();
            format!("{image}\n{text}")
        }
    };
    write_line(label).map_err(|error| Failure::new(1, format!("the label cannot be written: {error}")))
}

/// The smallest code. Scanners guess the encoding of other text than ASCII unless the code says that it is UTF-8.
fn encoded(text: &str) -> Option<QrCode> {
    const UTF_8: u32 = 26;
    if text.is_ascii() {
        return QrCode::new(text).ok();
    }
    (1..=40).find_map(|version| {
        let mut bits = Bits::new(Version::Normal(version));
        bits.push_eci_designator(UTF_8).ok()?;
        bits.push_byte_data(text.as_bytes()).ok()?;
        bits.push_terminator(EcLevel::M).ok()?;
        QrCode::with_bits(bits, EcLevel::M).ok()
    })
}

/// The tags of arguments such as `SN=1042`.
pub(super) fn tags(arguments: &[String]) -> Result<Tags, Failure> {
    let mut tags = Tags::default();
    let add = |argument: &String| -> Result<(), StanzaError> {
        let pair = argument.split_once('=').filter(|(_, value)| !value.is_empty());
        let (name, value) = pair.ok_or_else(|| malformed(format!("`{argument}` is not NAME=VALUE")))?;
        let (name, is_number) = tag_name(name);
        tags.insert(name, TagValue::parse(name, value, is_number)?)
    };
    let added = arguments.iter().try_for_each(add);
    added.map_err(|error| Failure::usage(printable(&error.text.unwrap_or_default())))?;
    Ok(tags)
}
