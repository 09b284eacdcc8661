//! `deployment!`: expands the declaration of a service to its type, the handles of its users and
//! those of its servers.
//!
//! `item` parses the items of the surface and generates their methods.

mod item;

use {
    crate::{declaration::hygienic, generics, input::facade},
    item::Item,
    proc_macro2::{Literal, TokenStream, TokenTree},
    quote::{format_ident, quote},
    syn::{
        Attribute, Error, Expr, Ident, Token, Type, Visibility,
        parse::{Parse, ParseStream},
    },
};

/// The methods that the generated types have besides those of the items.
const RESERVED: [&str; 5] = ["advertise_successor", "binding", "clone", "handles", "id"];
/// The functions of the deployment's type, which that of a machine would hide.
const OF_DEPLOYMENT: [&str; 5] = ["bind", "bind_with", "deployment_id", "fingerprint", "serve"];

struct Service {
    facade: TokenTree,
    attrs: Vec<Attribute>,
    vis: Visibility,
    name: Ident,
    config: Type,
    label: Expr,
    schema: Expr,
    items: Vec<Item>,
}

impl Parse for Service {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let facade = facade(input)?;
        let attrs = input.call(Attribute::parse_outer)?;
        let (vis, name) = (input.parse()?, input.parse()?);
        input.parse::<Token![for]>()?;
        let config = input.parse()?;
        input.parse::<Token![,]>()?;
        let label = input.parse()?;
        let span = input.span();
        let has_schema = input.parse::<Token![,]>().is_ok()
            && input.parse::<Ident>().is_ok_and(|key| key == "schema");
        if !has_schema {
            let message = "expected `, schema: 1` after the service's name";
            return Err(Error::new(span, message));
        }
        input.parse::<Token![:]>()?;
        let schema = input.parse()?;
        input.parse::<Token![;]>()?;
        let mut items: Vec<Item> = Vec::new();
        while !input.is_empty() {
            let item: Item = input.parse()?;
            let name = &item.name;
            let is_taken = RESERVED.iter().any(|reserved| name == reserved)
                || items.iter().any(|other| other.name == *name);
            if is_taken {
                let message = format!("the handles already have a method named `{name}`");
                return Err(Error::new(name.span(), message));
            }
            if item.is_machine() && OF_DEPLOYMENT.iter().any(|function| name == function) {
                let message = format!("the deployment already has a function named `{name}`");
                return Err(Error::new(name.span(), message));
            }
            items.push(item);
        }
        Ok(Self {
            facade,
            attrs,
            vis,
            name,
            config,
            label,
            schema,
            items,
        })
    }
}

/// Expands `deployment!`. The input is the crate's path (`$crate`), a `;`, and the declaration.
pub(crate) fn expand(input: TokenStream) -> syn::Result<TokenStream> {
    let Service {
        facade,
        attrs,
        vis,
        name,
        config,
        label,
        schema,
        items,
    } = syn::parse2(input)?;
    let module = quote!(#facade::deployments);
    let (handles, server) = (
        format_ident!("{name}Handles"),
        format_ident!("{name}Server"),
    );
    let cfgs = generics::cfgs(&attrs);
    let cfgs = quote!(#(#cfgs)*);
    let has_doc = attrs.iter().any(|attr| attr.path().is_ident("doc"));
    let doc = (!has_doc).then(|| quote!(#[doc = "A service that can be bound to and served."]));
    let handles_doc = format!("A user's handles to a deployment of [`{name}`]. Cheap to clone.");
    let server_doc = format!(
        "Serves a deployment of [`{name}`], which is advertised until the last clone is dropped."
    );
    let spec = hygienic("config");
    let surface = items.iter().map(|item| item.entry(&facade, &config, &spec));
    // Field 0 of the handles is the binding, and field `n + 1` belongs to item `n`.
    let caches = items.iter().map(|item| item.cache(&facade));
    let empty = items
        .iter()
        .map(|_| quote!(::core::default::Default::default()));
    let (mut uses, mut serves, mut machines) = (Vec::new(), Vec::new(), Vec::new());
    for (index, item) in items.iter().enumerate() {
        let cache = Literal::usize_unsuffixed(index + 1);
        let [user, operator] = item.methods(&facade, &vis, index, &cache);
        uses.push(user);
        serves.push(operator);
        machines.extend(item.description(&facade, &vis, &config, index));
    }
    let debug = |of: &Ident, binding: TokenStream| {
        let text = of.to_string();
        quote! {
            #cfgs
            #[automatically_derived]
            impl ::core::fmt::Debug for #of {
                fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                    f.debug_tuple(#text).field(#binding.fingerprint()).finish()
                }
            }
        }
    };
    let debug = [
        debug(&handles, quote!(self.0)),
        debug(&server, quote!(self.0.binding())),
    ];
    Ok(quote! {
        #doc
        #(#attrs)*
        #[allow(dead_code)]
        #[derive(::core::clone::Clone, ::core::marker::Copy, ::core::fmt::Debug)]
        #vis struct #name;

        #cfgs
        #[allow(dead_code)]
        impl #name {
            #(#machines)*
        }

        #cfgs
        const _: () = ::core::assert!(
            <#config as #module::Configuration>::INSTANCES == 1,
            "a deployment's configuration needs exactly one `#[intent]` field, counting those of \
             nested configurations",
        );

        #cfgs
        #[automatically_derived]
        impl #module::Deployment for #name {
            const SERVICE: &'static str = #label;
            const SCHEMA: u32 = #schema;
            type Config = #config;
            type Handles = #handles;
            type Server = #server;

            #[allow(clippy::redundant_closure, clippy::redundant_closure_for_method_calls)]
            fn surface(#spec: &#config) -> ::std::vec::Vec<#module::Item> {
                ::std::vec![#(#surface),*]
            }

            fn handles(binding: #module::Binding<Self>) -> #handles {
                #handles(binding #(, #empty)*)
            }

            fn server(serving: #module::Serving<Self>) -> #server {
                let binding = ::core::clone::Clone::clone(serving.binding());
                #server(serving, <Self as #module::Deployment>::handles(binding))
            }
        }

        #cfgs
        #[doc = #handles_doc]
        #[allow(dead_code, clippy::type_complexity)]
        #[derive(::core::clone::Clone)]
        #vis struct #handles(#module::Binding<#name> #(, #caches)*);

        #cfgs
        #[allow(dead_code, clippy::type_complexity)]
        impl #handles {
            /// Returns the binding, which reports and follows successors.
            #[must_use]
            #vis const fn binding(&self) -> &#module::Binding<#name> {
                &self.0
            }

            #(#uses)*
        }

        #cfgs
        #[doc = #server_doc]
        #[allow(dead_code)]
        #[must_use = "the deployment is advertised only until its server is dropped"]
        #[derive(::core::clone::Clone)]
        #vis struct #server(#module::Serving<#name>, #handles);

        #cfgs
        #[allow(dead_code, clippy::type_complexity)]
        impl #server {
            /// Returns the binding, which reports successors.
            #[must_use]
            #vis const fn binding(&self) -> &#module::Binding<#name> {
                self.0.binding()
            }

            /// Returns a user's handles, without waiting for a server.
            #[must_use]
            #vis fn handles(&self) -> #handles {
                ::core::clone::Clone::clone(&self.1)
            }

            /// Derives an id for an internal part of this deployment, such as a group. The id is
            /// not a secret, so protect the part with tickets.
            #[must_use]
            #vis fn id(&self, label: &str) -> #facade::UniqueId {
                self.0.id(label)
            }

            /// Advertises a successor record of any version of this instance.
            ///
            /// # Errors
            /// Fails if the operator did not sign the record, or signed another one for the same
            /// deployment.
            #vis fn advertise_successor(
                &self,
                successor: #module::Successor,
            ) -> ::core::result::Result<(), #module::SuccessorError> {
                self.0.advertise_successor(successor)
            }

            #(#serves)*
        }

        #(#debug)*
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_declarations_give_specific_errors() {
        for (items, text) in [
            (quote!(queue a = u8;), "expected `function`, `stream` or"),
            (quote!(stream a = u8;), "`to_users` or `from_users`"),
            (quote!(collection a = M;), "`read_only` or `read_write`"),
            (quote!(machine shared a = M;), "only a name after `machine`"),
            (quote!(machine serve = M;), "a function named `serve`"),
            (quote!(machine a = M, member shards: 2;), "takes no prefix"),
            (
                quote!(machine a = M, require_ticket: t;),
                "use `users` and `operators`",
            ),
            (quote!(function id = u8 -> u8;), "a method named `id`"),
            (
                quote!(function a = u8 -> u8; stream to_users a = u8;),
                "a method named `a`",
            ),
            (
                quote!(function a = u8 -> u8, require_ticket: t;),
                "use `users` and `operators`",
            ),
            (
                quote!(function a = u8 -> u8, users: a, users: b;),
                "`users` is given twice",
            ),
            (
                quote!(function a = u8 -> u8, caller users: a;),
                "takes no prefix",
            ),
            (
                quote!(function a = u8 -> u8, config: c;),
                "unknown function config key `config`",
            ),
            (
                quote!(collection read_only a = M, timeout: t;),
                "unknown collection config key `timeout`",
            ),
            (
                quote!(collection read_write a = M, operators: o;),
                "every member may write",
            ),
            (
                quote!(#[cfg(unix)] function a = u8 -> u8;),
                "only doc comments",
            ),
        ] {
            let error = expand(quote!(krate; S for C, "s", schema: 1; #items)).unwrap_err();
            assert!(error.to_string().contains(text), "{items}: {error}");
        }
        let error = expand(quote!(krate; S for C, "s";)).unwrap_err();
        assert!(error.to_string().contains("schema: 1"));
    }
}
