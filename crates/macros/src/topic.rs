//! `topic!`: expands the declaration of a topic to a type that opens its handles.

use {
    crate::declaration::{Declaration, Grammar, Rule},
    proc_macro2::{Span, TokenStream},
    quote::quote,
    syn::{
        Ident, Type,
        parse::{ParseStream, Parser},
    },
};

const fn shared(method: &'static str) -> Rule {
    Rule::Both {
        unnamed: method,
        named: [Err("retention applies to the whole topic: omit the prefix"); 2],
    }
}

const GRAMMAR: Grammar = Grammar {
    what: "topic",
    sides: ["publisher", "reader"],
    keys: &[
        ("max_bytes", shared("with_max_bytes")),
        ("max_age", shared("with_max_age")),
        ("when_full", shared("when_full")),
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
        name,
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
    let (definition, cfgs, settings, id) =
        (topic.definition(), topic.cfgs(), topic.calls(0), &id.0);
    let (impl_generics, type_generics, where_clause) = topic.generics.split_for_impl();
    let (network, topics) = (
        Ident::new("network", Span::mixed_site()),
        quote!(#facade::topics),
    );
    Ok(quote! {
        #definition

        #(#cfgs)*
        #[allow(dead_code, unreachable_pub)]
        impl #impl_generics #name #type_generics #where_clause {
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
        }
    })
}
