//! The Rust SDK for Strandline policies. Implement [`Policy`] and pass it to [`export_policy!`].

// Projects of earlier releases include tlp.rs as their own module, so the macro refers to this path.
#[doc(hidden)]
pub mod tlp;

#[doc(inline)]
pub use crate::tlp::*;
