//! Procedural macros behind `mosaik::stream!`, `mosaik::function!`, `mosaik::collection!`,
//! `mosaik::topic!`, `mosaik::deployment!`, `mosaik::unique_id!` and `#[derive(Configuration)]`.
//!
//! The function-like macros are hidden and expect `$crate;` before their input. The `mosaik` crate wraps
//! each of them in a `macro_rules!` macro with the public name, which passes its own `$crate`. The
//! expansion therefore finds the crate even if a program renames or re-exports it.
//!
//! This crate contains no run-time logic. The generated code only calls the builders and
//! constructors of `mosaik`.

use proc_macro2::TokenStream;

mod collection;
mod configuration;
mod declaration;
mod deployment;
mod function;
mod generics;
mod id;
mod input;
mod precompiled;
mod stream;
mod topic;

/// A 32-byte identifier, computed from a string literal at compile time.
#[doc(hidden)]
#[proc_macro]
pub fn __unique_id_impl(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, id::expand)
}

/// Declares a stream: a type that creates its producers and consumers.
#[doc(hidden)]
#[proc_macro]
pub fn __stream_impl(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, stream::expand)
}

/// Declares a function: a type that creates its handlers and callers.
#[doc(hidden)]
#[proc_macro]
pub fn __function_impl(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, function::expand)
}

/// Declares a collection: a type that opens it.
#[doc(hidden)]
#[proc_macro]
pub fn __collection_impl(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, collection::expand)
}

/// Declares a topic: a type that opens its publishers, readers and workers.
#[doc(hidden)]
#[proc_macro]
pub fn __topic_impl(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, topic::expand)
}

/// Declares a deployment: a type that binds to a service or serves it.
#[doc(hidden)]
#[proc_macro]
pub fn __deployment_impl(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, deployment::expand)
}

/// Implements `mosaik::deployments::Configuration`. The trait's documentation lists the attributes.
#[proc_macro_derive(
    Configuration,
    attributes(intent, content, access, nested, flatten, not_consensus, configuration)
)]
pub fn derive_configuration(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    run(input, configuration::expand)
}

/// Compiles a method or a free `async fn` once, instead of in each program. Every call allocates.
#[doc(hidden)]
#[proc_macro_attribute]
pub fn precompiled(
    _: proc_macro::TokenStream,
    item: proc_macro::TokenStream,
) -> proc_macro::TokenStream {
    run(item, precompiled::expand)
}

fn run(
    input: proc_macro::TokenStream,
    expand: fn(TokenStream) -> syn::Result<TokenStream>,
) -> proc_macro::TokenStream {
    expand(input.into())
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}
