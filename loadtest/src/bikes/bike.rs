//! Bike: a simulated ride, as the sensors and controls of a thing.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use heronry_client::things::{Lock, Thing};
use serde_json::{Value, json};

use super::city::{self, Position};

/// The highest level of the motor's assistance.
pub(super) const ASSISTANCE_MAX: i32 = 4;

/// Name, unit and value.
type Sensor = (&'static str, &'static str, fn(&Ride) -> f64);

pub(super) const SENSORS: [Sensor; 7] = [
    ("Speed", "km/h", Ride::speed),
    ("Cadence", "rpm", |ride| ride.effort() * 75.0),
    ("HeartRate", "bpm", |ride| {
        65.0 + ride.effort() * (85.0 - 12.0 * ride.motor())
    }),
    ("Battery", "%", |ride| ride.battery),
    ("Assistance", "", |ride| ride.assistance.into()),
    ("East", "m", |ride| ride.position[0]),
    ("South", "m", |ride| ride.position[1]),
];

#[derive(Clone)]
pub(super) struct Bike(Arc<Mutex<Ride>>);

/// What a protocol reads and sets.
pub(super) struct Equipment {
    pub(super) bike: Bike,
    pub(super) lock: Lock,
}

pub(super) struct Ride {
    number: usize,
    is_unlocked: bool,
    position: Position,
    /// Destinations reached. Every other one is a station, where the battery is swapped.
    legs: usize,
    /// Percent.
    battery: f64,
    assistance: i32,
    updated: Instant,
}

impl Equipment {
    /// Gives a thing of the SDK the sensors and controls.
    pub(super) fn onto(self, mut thing: Thing) -> Thing {
        for (name, unit, read) in SENSORS {
            let bike = self.bike.clone();
            thing = thing.sensor(name, unit, move || bike.read(read));
        }
        let (motor, locked) = (self.bike.clone(), self.bike);
        thing
            .try_control("Assistance", move |level: i64| motor.assist(level))
            .try_control("Unlock", self.lock.guard(move || locked.unlock()))
    }

    /// The sensors, as a report in JSON.
    pub(super) fn report(&self) -> Value {
        let fields = SENSORS.map(|(name, unit, read)| (name, json!({"value": self.bike.read(read), "unit": unit})));
        fields.into_iter().collect()
    }

    /// Sets a control to a value in JSON.
    pub(super) fn set(&mut self, name: &str, value: &Value) -> Result<(), String> {
        match (name, value.as_i64(), value.as_str()) {
            ("Assistance", Some(level), _) => self.bike.assist(level),
            ("Unlock", _, Some(code)) => self.lock.open(code).map(|()| self.bike.unlock()),
            _ => Err(format!("{name} is no control for such a value")),
        }
    }
}

impl Bike {
    /// Bike `number`, locked at its station.
    pub(super) fn new(number: usize) -> Self {
        Self(Arc::new(Mutex::new(Ride {
            number,
            is_unlocked: false,
            position: city::station(number),
            legs: 0,
            battery: (30 + number * 13 % 71) as f64,
            assistance: 1,
            updated: Instant::now(),
        })))
    }

    pub(super) fn position(&self) -> Position {
        self.now().position
    }

    fn read(&self, sensor: fn(&Ride) -> f64) -> f64 {
        (sensor(&self.now()) * 10.0).round() / 10.0
    }

    fn assist(&self, level: i64) -> Result<(), String> {
        let level = i32::try_from(level)
            .ok()
            .filter(|level| (0..=ASSISTANCE_MAX).contains(level));
        self.now().assistance = level.ok_or_else(|| format!("a level from 0 to {ASSISTANCE_MAX}"))?;
        Ok(())
    }

    fn unlock(&self) {
        self.now().is_unlocked = true;
    }

    /// The ride, advanced to the present.
    fn now(&self) -> MutexGuard<'_, Ride> {
        let mut ride = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let seconds = std::mem::replace(&mut ride.updated, Instant::now())
            .elapsed()
            .as_secs_f64();
        ride.advance(seconds);
        ride
    }
}

impl Ride {
    /// How hard the rider pedals: about 1, by rider and terrain.
    fn effort(&self) -> f64 {
        let hill = ((self.position[0] + self.position[1]) / 150.0).sin();
        f64::from(self.is_unlocked) * (0.8 + (self.number % 37) as f64 / 100.0 + 0.1 * hill)
    }

    fn motor(&self) -> f64 {
        if self.battery > 0.0 {
            self.assistance.into()
        } else {
            0.0
        }
    }

    fn speed(&self) -> f64 {
        self.effort() * (14.0 + 2.5 * self.motor())
    }

    fn advance(&mut self, seconds: f64) {
        let to_station = self.legs % 2 == 1;
        let destination = if to_station { city::station } else { city::crossing }(self.number + 31 * self.legs);
        let mut metres = self.speed() / 3.6 * seconds;
        self.battery = (self.battery - metres * self.motor() / 1000.0).max(0.0);
        let first = self.number / city::STATIONS % 2;
        for axis in [first, 1 - first] {
            let step = (destination[axis] - self.position[axis]).clamp(-metres, metres);
            self.position[axis] += step;
            metres -= step.abs();
        }
        if metres > 0.0 {
            self.legs += 1;
            self.battery = if to_station { 100.0 } else { self.battery };
        }
    }
}
