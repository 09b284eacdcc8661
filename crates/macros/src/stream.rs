//! `stream!`: expands the declaration of a stream to a type that creates its producers and
//! consumers.
//!
//! A side prefix on `require` or `require_ticket` names the side that must meet the requirement, so
//! the other side's builder receives the setting. Without a prefix, both sides enforce it.

use {
    crate::declaration::{Declaration, Grammar, Rule, Side, future_of, hygienic},
    proc_macro2::{TokenStream, TokenTree},
    quote::{format_ident, quote},
    syn::{Type, ext::IdentExt, parse::Parser},
};

pub(crate) const PRODUCER: Side = 0;
pub(crate) const CONSUMER: Side = 1;

pub(crate) const GRAMMAR: Grammar = Grammar {
    what: "stream",
    sides: ["producer", "consumer"],
    keys: &[
        ("require", Rule::Enforced("require")),
        ("require_ticket", Rule::Enforced("require_ticket")),
        ("online_when", Rule::Named("online_when")),
        ("max_consumers", Rule::Only(PRODUCER, "with_max_consumers")),
        ("buffer_size", Rule::Only(PRODUCER, "with_buffer_size")),
        (
            "disconnect_lagging",
            Rule::Only(PRODUCER, "disconnect_lagging"),
        ),
        ("resume_window", Rule::Only(PRODUCER, "with_resume_window")),
        ("criteria", Rule::Only(CONSUMER, "with_criteria")),
        ("share", Rule::Only(CONSUMER, "share")),
        ("backoff", Rule::Only(CONSUMER, "with_backoff")),
    ],
};

/// Generates the trait implementation for the producer or the consumer.
fn implementation(stream: &Declaration<Type>, side: Side) -> TokenStream {
    let (facade, datum) = (&stream.facade, &stream.what);
    let (trait_name, handle) = if side == PRODUCER {
        (format_ident!("StreamProducer"), format_ident!("Producer"))
    } else {
        (format_ident!("StreamConsumer"), format_ident!("Consumer"))
    };
    let open = format_ident!("{}", GRAMMAR.sides[side]);
    let online = format_ident!("online_{}", GRAMMAR.sides[side]);
    let body = opening(stream, side);
    let network = hygienic("network");
    let opened = hygienic("opened");
    let when = hygienic("when");
    // The generated future must be `Sync` even if the stream's item type is only `Send`. It
    // therefore holds the producer or consumer in a mutex, which is never locked.
    let path = quote!(#facade::streams::#trait_name);
    let future = future_of(&quote!(Self::#handle));
    let items = quote! {
        type #handle = #facade::streams::#handle<#datum>;

        fn #open(#network: &#facade::Network) -> Self::#handle {
            #body
        }

        fn #online(#network: &#facade::Network) -> #future {
            let #opened = <Self as #path>::#open(#network);
            let #when = ::core::clone::Clone::clone(#opened.when());
            let #opened = ::std::sync::Mutex::new(#opened);
            async move {
                #when.online().await;
                ::std::sync::Mutex::into_inner(#opened).expect("the mutex was never locked")
            }
        }
    };
    stream.trait_impl(&path, &items)
}

/// Generates the expression that builds the producer or the consumer.
fn opening(stream: &Declaration<Type>, side: Side) -> TokenStream {
    let (facade, datum) = (&stream.facade, &stream.what);
    let network = hygienic("network");
    let stream_def = if let Some(id) = &stream.id {
        let id = id.tokens(facade, &stream.name);
        quote!(#facade::streams::StreamDef::<#datum>::with_stream_id(#id))
    } else {
        let name = stream.name.unraw().to_string();
        quote!(#facade::streams::StreamDef::<#datum>::declared_as::<Self>(#name))
    };
    let open = format_ident!("{}_of", GRAMMAR.sides[side]);
    let calls = stream.calls(side);
    let build = quote!(#network.streams().#open(#stream_def) #calls .build());
    if side == CONSUMER {
        return build;
    }
    new_or_existing(facade, &build)
}

/// Generates the expression that takes the producer from the result of `build`, even if the node
/// has had that producer before.
pub(crate) fn new_or_existing(facade: &TokenTree, build: &TokenStream) -> TokenStream {
    let opened = hygienic("opened");
    quote! {
        match #build {
            ::core::result::Result::Ok(#opened) => #opened,
            ::core::result::Result::Err(
                #facade::streams::producer::BuilderError::AlreadyExists(#opened),
            ) => #opened,
        }
    }
}

/// Expands `stream!`. The input is the crate's path (`$crate`), a `;`, and the declaration.
pub(crate) fn expand(input: TokenStream) -> syn::Result<TokenStream> {
    let parse = |input: syn::parse::ParseStream<'_>| Declaration::parse(input, &GRAMMAR);
    let stream: Declaration<Type> = parse.parse2(input)?;
    let sides = [PRODUCER, CONSUMER].into_iter();
    let sides = sides.filter(|side| stream.has(*side));
    let sides = sides.map(|side| implementation(&stream, side));
    let definition = stream.definition();
    Ok(quote!(#definition #(#sides)*))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(input: &TokenStream) -> String {
        expand(quote!(krate; #input))
            .expect_err("the definition is refused")
            .to_string()
    }

    #[test]
    fn unknown_keys_are_named() {
        assert_eq!(
            error(&quote!(S = u8, colour: 1)),
            "unknown stream config key `colour`"
        );
        assert_eq!(
            error(&quote!(S = u8, "id", timeout: 1)),
            "unknown stream config key `timeout`"
        );
    }

    #[test]
    fn keys_of_one_side_are_refused_on_the_other() {
        for (input, text) in [
            (
                quote!(S = u8, consumer max_consumers: 1),
                "`max_consumers` is a producer-side config key",
            ),
            (
                quote!(S = u8, consumer buffer_size: 1),
                "`buffer_size` is a producer-side config key",
            ),
            (
                quote!(S = u8, consumer disconnect_lagging: true),
                "`disconnect_lagging` is a producer-side config key",
            ),
            (
                quote!(S = u8, producer criteria: c),
                "`criteria` is a consumer-side config key",
            ),
            (
                quote!(S = u8, producer backoff: b),
                "`backoff` is a consumer-side config key",
            ),
        ] {
            assert_eq!(error(&input), text);
        }
    }

    #[test]
    fn sides_are_producer_and_consumer() {
        let text = "expected `producer` or `consumer`";
        assert_eq!(error(&quote!(pub reader S = u8)), text);
        assert_eq!(error(&quote!(S = u8, caller require: |_| true)), text);
    }

    #[test]
    fn the_id_must_appear_once_before_the_keys() {
        assert!(!error(&quote!(S = u8, buffer_size: 1, "id")).is_empty());
        assert!(!error(&quote!(S = u8, "id", "again")).is_empty());
        assert!(!error(&quote!(S = u8 "id")).is_empty());
    }
}
