//! Encoding of SPDY/3.1, which carries exec and attach from Kubernetes clients to the agent, and on to a CRI engine.

mod dictionary;
pub mod frame;
pub mod headers;
