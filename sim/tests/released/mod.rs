//! Names every public item that a release has had, so that this test stops compiling when one is removed.
//!
//! Add new items at a release, and never delete one. A renamed item keeps its old name in its crate's `legacy` module.
//! Fields, variants, signatures and generic methods are left to the CI stage `released`.

/// Imports the items of each module.
macro_rules! items {
    ($($($module:ident)::+ { $($item:ident)* })*) => {
        $(const _: () = {
            #[allow(unused_imports, reason = "the import is the check")]
            use $($module)::+::{$($item),*};
        };)*
    };
}

/// Names the methods and constants of each type. A type may use the ledger `L`.
macro_rules! methods {
    ($($owner:path { $($method:ident)* })*) => {
        #[allow(dead_code, clippy::extra_unused_type_parameters, reason = "that it compiles is the check")]
        fn methods<L: seedlog_core::ledger::Ledger>() {
            $($(let _ = <$owner>::$method;)*)*
        }
    };
}

mod core;
mod net;
mod sim;
