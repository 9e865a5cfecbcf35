//! Subjects that have only slow tests.

mod machine_maintenance;
mod machines;
