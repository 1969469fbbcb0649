//! The rights of client sidecars.

mod applications;
mod peer;
mod table;
