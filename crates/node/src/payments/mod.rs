//! Checks where money goes before this node signs for it.

pub(crate) mod destinations;
