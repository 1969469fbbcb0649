//! The released program or test whose main file `RELEASED_SOURCE` names.

// A released source may use what the present SDK deprecates.
#![allow(warnings)]

extern crate coterie_released as coterie_cli;
extern crate coterie_released as coterie_conformance;
extern crate coterie_released as coterie_core;

include!(env!("RELEASED_SOURCE"));
