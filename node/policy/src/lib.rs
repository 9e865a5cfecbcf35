//! Network policies: their meaning, and their rules on a node.
