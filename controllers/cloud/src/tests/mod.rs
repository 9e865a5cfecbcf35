//! Tests of the controllers in virtual time. A real cloud can't be made to fail at a chosen moment, so it is a mock.

mod api;
mod fake;
mod nodes;
mod rig;
mod services;
