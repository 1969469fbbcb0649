//! The released program whose main file `RELEASED_SOURCE` names.

// A released source may use what the present SDK deprecates.
#![allow(warnings)]

include!(env!("RELEASED_SOURCE"));
