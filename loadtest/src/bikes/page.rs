//! Page of the owner: a live map of what arrives by pubsub, and buttons for the assistance.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use axum::{
    Router,
    extract::{Path, State},
    http::{StatusCode, header::CONTENT_TYPE},
    response::Html,
    routing::{get, put},
};
use heronry_client::{
    RequestError,
    pubsub::{Change, Item, Service, SubscribeOptions},
};
use heronry_xmpp::xep::iot::sensor_data::Response;
use serde_json::json;
use tokio::net::TcpListener;

use super::{
    bike::{ASSISTANCE_MAX, SENSORS},
    city,
    rental::{OWNER, Rental, SPEED, TELEMETRY},
};

/// A value for each of [`SENSORS`].
type Values = BTreeMap<&'static str, f64>;

/// What the owner knows of the bikes.
#[derive(Clone, Default)]
pub(super) struct Map(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// The last report of each bike, and when it came.
    bikes: BTreeMap<String, (Values, Instant)>,
    mean_speed: Option<f64>,
    silent_after: Duration,
}

impl Map {
    /// Follows the telemetry and its aggregator for as long as the session is connected.
    pub(super) async fn follow(pubsub: &Service, report_interval: Duration) -> Result<Self, RequestError> {
        let map = Self::default();
        map.known().silent_after = report_interval * 3;
        for node in [TELEMETRY, SPEED] {
            let (map, mut changes) = (map.clone(), pubsub.node(node).follow(&SubscribeOptions::new()).await?);
            tokio::spawn(async move {
                while let Some(change) = changes.next().await {
                    match change {
                        Change::Published(item) if node == TELEMETRY => map.known().bikes.extend(report(item)),
                        Change::Published(item) => map.known().mean_speed = mean(item),
                        _ => {}
                    }
                }
            });
        }
        Ok(map)
    }

    pub(super) fn count(&self, matches: impl Fn(&Values) -> bool) -> usize {
        self.known()
            .bikes
            .values()
            .filter(|(values, _)| matches(values))
            .count()
    }

    /// In km/h, over the aggregator's last window.
    pub(super) fn mean_speed(&self) -> Option<f64> {
        self.known().mean_speed
    }

    fn to_json(&self) -> String {
        let known = self.known();
        let bikes = known
            .bikes
            .iter()
            .map(|(name, (values, at))| json!({ "name": name, "values": values, "age": at.elapsed().as_secs(), "silent": at.elapsed() >= known.silent_after }));
        let stations: Vec<_> = (0..city::STATIONS).map(city::station).collect();
        let city = json!({ "block": city::BLOCK, "blocks": city::BLOCKS, "stations": stations, "deadZones": city::DEAD_ZONES });
        json!({ "city": city, "bikes": bikes.collect::<Vec<_>>(), "meanSpeed": known.mean_speed }).to_string()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) async fn serve(listener: TcpListener, map: Map, rental: Arc<Rental>) -> io::Result<()> {
    let state = async |State(map): State<Map>| ([(CONTENT_TYPE, "application/json")], map.to_json());
    let routes = Router::new()
        .route("/", get(Html(include_str!("page.html"))))
        .route("/state", get(state).with_state(map))
        // A page of another origin cannot send a PUT.
        .route("/assistance/{level}", put(set_assistance).with_state(rental));
    axum::serve(listener, routes).await
}

async fn set_assistance(State(rental): State<Arc<Rental>>, Path(level): Path<i32>) -> StatusCode {
    if !(0..=ASSISTANCE_MAX).contains(&level) {
        return StatusCode::BAD_REQUEST;
    }
    rental
        .set_assistance(level)
        .await
        .map_or(StatusCode::BAD_GATEWAY, |_| StatusCode::ACCEPTED)
}

fn report(item: Item) -> Option<(String, (Values, Instant))> {
    let Response::Readout(readout) = Response::parse(&item.payload?).ok()? else {
        return None;
    };
    let value = |name| readout.fields.iter().find(|field| field.name == name)?.value.number();
    let values = SENSORS.iter().map(|(name, ..)| Some((*name, value(*name)?)));
    // The owner publishes for the bikes that report only to their twins.
    let publisher = item.publisher?;
    let bike = if publisher == OWNER { item.id } else { publisher };
    Some((bike, (values.collect::<Option<_>>()?, Instant::now())))
}

fn mean(item: Item) -> Option<f64> {
    item.payload?.attr("mean")?.parse().ok()
}
