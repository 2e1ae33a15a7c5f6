//! A box for the state that only a busy session has, so that an idle one pays one pointer for it.

use std::ops::Deref;

/// State with an empty value that all idle owners share.
pub trait Idle: Default + 'static {
    /// Equal to the default.
    const IDLE: &'static Self;

    /// Whether nothing is lost when this is replaced by [`Self::IDLE`].
    fn is_idle(&self) -> bool;
}

/// Reads as [`Idle::IDLE`] until it is changed.
#[derive(Debug, Default)]
pub struct LazyBox<T>(Option<Box<T>>);

impl<T: Idle> LazyBox<T> {
    /// The value, allocated if it was not.
    pub fn make_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }

    /// The value, if it is allocated.
    pub fn get_mut(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Whether [`Self::shrink`] would free it.
    pub fn can_shrink(&self) -> bool {
        self.0.as_deref().is_some_and(T::is_idle)
    }

    /// Frees the value and its buffers if it is idle.
    pub fn shrink(&mut self) {
        self.0.take_if(|value| value.is_idle());
    }
}

impl<T: Idle> Deref for LazyBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::IDLE)
    }
}

impl<T: 'static> Idle for std::collections::VecDeque<T> {
    const IDLE: &'static Self = &Self::new();

    fn is_idle(&self) -> bool {
        self.is_empty()
    }
}
