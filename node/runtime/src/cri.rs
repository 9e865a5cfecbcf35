//! The `cri` driver: runs containers on an engine with the Container Runtime Interface.
