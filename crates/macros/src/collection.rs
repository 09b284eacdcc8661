//! `collection!`: expands the declaration of a collection to a type that opens it.
//!
//! A declaration may expose only the reader or only the writer. The other side is then available to
//! the declaring crate through `pub(crate)` associated functions.

use {
    crate::declaration::{Declaration, Grammar, Rule, Side, future_of, hygienic},
    proc_macro2::TokenStream,
    quote::{format_ident, quote},
    syn::{
        Type,
        parse::{ParseStream, Parser},
    },
};

const READER: Side = 0;
const WRITER: Side = 1;

const SHARED: &str = "readers and writers share their settings: omit the prefix";

const GRAMMAR: Grammar = Grammar {
    what: "collection",
    sides: ["reader", "writer"],
    keys: &[
        (
            "require_ticket",
            Rule::Both {
                unnamed: "require_ticket",
                named: [
                    Err("writers also read: omit `reader` to require the ticket of both sides"),
                    Ok("require_writer_ticket"),
                ],
            },
        ),
        (
            "secret",
            Rule::Shared(
                "with_secret",
                "readers and writers share one secret: omit the prefix",
            ),
        ),
        ("version", Rule::Shared("with_version", SHARED)),
        ("configure", Rule::Shared("configure", SHARED)),
    ],
};

fn parse(input: ParseStream<'_>) -> syn::Result<Declaration<Type>> {
    let collection = Declaration::parse(input, &GRAMMAR)?;
    if collection.id.is_none() {
        return Err(input.error("expected a store id: a string or an expression"));
    }
    Ok(collection)
}

/// Generates the `impl` block for the reader or the writer.
fn implementation(collection: &Declaration<Type>, side: Side) -> TokenStream {
    let Declaration {
        facade,
        name,
        what,
        id,
        ..
    } = collection;

    let (trait_name, handle) = if side == READER {
        (format_ident!("CollectionReader"), format_ident!("Reader"))
    } else {
        (format_ident!("CollectionWriter"), format_ident!("Writer"))
    };
    let open = format_ident!("{}", GRAMMAR.sides[side]);
    let online = format_ident!("online_{}", GRAMMAR.sides[side]);
    let opened_by = format_ident!("{}_with_config", GRAMMAR.sides[side]);
    let network = hygienic("network");
    let opened = hygienic("opened");
    let from_def = quote!(<#what as #facade::collections::CollectionFromDef>);
    let opened_type = quote!(#from_def::#handle);
    let id = id.as_ref().map(|id| id.tokens(facade, name));
    let validators = collection.calls(side);
    let config = quote! {
        <#facade::collections::CollectionConfig as ::core::default::Default>::default() #validators
    };
    let open_body = quote!(#from_def::#opened_by(#network, #id, #config));
    let online_body = quote! {
        async move {
            #opened.when().online().await;
            #opened
        }
    };
    if !collection.has(side) {
        let future = future_of(&opened_type);
        let items = quote! {
            pub(crate) fn #open(#network: &#facade::Network) -> #opened_type {
                #open_body
            }

            pub(crate) fn #online(#network: &#facade::Network) -> #future {
                let #opened = Self::#open(#network);
                #online_body
            }
        };
        let attrs = quote!(#[automatically_derived] #[allow(dead_code)]);
        return collection.inherent_impl(&attrs, &items);
    }
    let client = (side == WRITER).then(|| {
        let items = quote! {
            type Collection = #opened_type;

            fn declaration() -> (#facade::collections::StoreId, #facade::collections::CollectionConfig) {
                (#id, #config)
            }
        };
        collection.trait_impl(&quote!(#facade::collections::client::CollectionClient), &items)
    });
    let future = future_of(&quote!(Self::#handle));
    let items = quote! {
        type #handle = #opened_type;

        fn #open(#network: &#facade::Network) -> Self::#handle {
            #open_body
        }

        fn #online(#network: &#facade::Network) -> #future {
            let #opened = <Self as #facade::collections::#trait_name>::#open(#network);
            #online_body
        }
    };
    let opener = collection.trait_impl(&quote!(#facade::collections::#trait_name), &items);
    quote!(#client #opener)
}

/// Expands `collection!`. `input` is the path of the mosaik crate, a `;`, and the declaration.
pub(crate) fn expand(input: TokenStream) -> syn::Result<TokenStream> {
    let collection = parse.parse2(input)?;
    let definition = collection.definition();
    let sides = [READER, WRITER].map(|side| implementation(&collection, side));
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
    fn invalid_declarations_give_specific_errors() {
        for (input, text) in [
            (
                quote!(C = Map<u8, u8>, "id", colour: 1),
                "unknown collection config key `colour`",
            ),
            (
                quote!(pub producer C = Map<u8, u8>, "id"),
                "expected `reader` or `writer`",
            ),
            (
                quote!(C = Map<u8, u8>, "id", reader require_ticket: t),
                "writers also read: omit `reader` to require the ticket of both sides",
            ),
        ] {
            assert_eq!(error(&input), text);
        }
        for input in [
            quote!(C = Map<u8, u8>),
            quote!(C = Map<u8, u8>,),
            quote!(C = Map<u8, u8>, require_ticket: t),
        ] {
            assert!(error(&input).contains("expected a store id"), "{input}");
        }
    }
}
