//! Anonymous broadcast.
