//! Bike: a simulated ride, as the sensors, the control and the command of a thing.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Instant, UNIX_EPOCH},
};

use heronry_client::things::{RunningThing, Thing, ThingError};

use super::{
    city::{self, Position},
    lock::Lock,
};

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

pub(super) struct Bike {
    ride: SharedRide,
    pub(super) thing: RunningThing,
}

#[derive(Clone)]
struct SharedRide(Arc<Mutex<Ride>>);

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

impl Bike {
    /// Equips a thing as bike `number`, locked at its station, and starts it.
    pub(super) async fn start(mut thing: Thing, number: usize, mut lock: Lock) -> Result<Self, ThingError> {
        let ride = SharedRide(Arc::new(Mutex::new(Ride {
            number,
            is_unlocked: false,
            position: city::station(number),
            legs: 0,
            battery: (30 + number * 13 % 71) as f64,
            assistance: 1,
            updated: Instant::now(),
        })));
        for (name, unit, read) in SENSORS {
            let ride = ride.clone();
            thing = thing.sensor(name, unit, move || (read(&ride.now()) * 10.0).round() / 10.0);
        }
        let (motor, locked) = (ride.clone(), ride.clone());
        let thing = thing
            .try_control("Assistance", move |level: i32| {
                if !(0..=ASSISTANCE_MAX).contains(&level) {
                    return Err(format!("a level from 0 to {ASSISTANCE_MAX}"));
                }
                motor.now().assistance = level;
                Ok(())
            })
            .command("unlock", ["code"], move |[code]| {
                lock.open(code, UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())?;
                locked.now().is_unlocked = true;
                Ok("unlocked".to_owned())
            });
        Ok(Self {
            ride,
            thing: thing.start().await?,
        })
    }

    pub(super) fn position(&self) -> Position {
        self.ride.now().position
    }
}

impl SharedRide {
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
