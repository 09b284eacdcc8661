//! `topic!`: expands the declaration of a topic to a type that opens its handles.

use {
    crate::declaration::{Declaration, Grammar, Rule, hygienic},
    proc_macro2::TokenStream,
    quote::quote,
    syn::{
        Type,
        parse::{ParseStream, Parser},
    },
};

const SHARED: &str = "retention applies to the whole topic: omit the prefix";

const GRAMMAR: Grammar = Grammar {
    what: "topic",
    sides: ["publisher", "reader"],
    keys: &[
        ("max_bytes", Rule::Shared("with_max_bytes", SHARED)),
        ("max_age", Rule::Shared("with_max_age", SHARED)),
        ("when_full", Rule::Shared("when_full", SHARED)),
        (
            "require_ticket",
            Rule::Both {
                unnamed: "require_ticket",
                named: [Ok("require_publisher_ticket"), Ok("require_reader_ticket")],
            },
        ),
    ],
};

pub(crate) fn expand(input: TokenStream) -> syn::Result<TokenStream> {
    let topic =
        (|input: ParseStream<'_>| Declaration::<Type>::parse(input, &GRAMMAR)).parse2(input)?;
    let Declaration {
        facade,
        what,
        id: Some(id),
        only: None,
        ..
    } = &topic
    else {
        return Err(syn::Error::new(
            topic.name.span(),
            "expected `Name = Item, \"name\"`",
        ));
    };
    let (definition, settings, id) = (topic.definition(), topic.calls(0), &id.0);
    let (network, topics) = (hygienic("network"), quote!(#facade::topics));
    let items = quote! {
        /// Returns the topic, for managing it and for its dead letters.
        pub fn topic(#network: &#facade::Network) -> #topics::Topic<#what> {
            #topics::Topic::with_config(#network, &#id, <#topics::Config as ::core::default::Default>::default() #settings)
        }

        /// Opens a publisher.
        pub fn publisher(#network: &#facade::Network) -> #topics::Publisher<#what> {
            Self::topic(#network).publisher()
        }

        /// Opens a reader.
        pub fn reader(#network: &#facade::Network, start: #topics::Start) -> #topics::Reader<#what> {
            Self::topic(#network).reader(start)
        }

        /// Opens a worker of a consumer group.
        pub fn worker(#network: &#facade::Network, group: &str) -> #topics::Worker<#what> {
            Self::topic(#network).worker(group)
        }
    };
    let openers = topic.inherent_impl(&quote!(#[allow(dead_code, unreachable_pub)]), &items);
    Ok(quote!(#definition #openers))
}
