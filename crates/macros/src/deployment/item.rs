//! One function, stream, collection or machine of a deployment's surface.
//!
//! ```text
//! [/// doc]* kind [direction] name = what [, [side] key: value]* ;
//! ```

use {
    crate::{
        declaration::{Call, Grammar, calls_of, hygienic},
        function::{self, CALLER, HANDLER, Signature},
        input::Entry,
        stream::{self, CONSUMER, PRODUCER},
    },
    proc_macro2::{Literal, TokenStream, TokenTree},
    quote::quote,
    syn::{
        Attribute, Error, Expr, Ident, Token, Type, Visibility,
        ext::IdentExt,
        parse::{Parse, ParseStream},
    },
};

/// A collection has no keys that become calls of a builder.
const COLLECTION: Grammar = Grammar {
    what: "collection",
    sides: ["reader", "writer"],
    keys: &[],
};

enum Kind {
    Function(Box<Signature>),
    ToUsers(Type),
    FromUsers(Type),
    ReadOnly(Type),
    ReadWrite(Type),
    Machine(Type),
}

pub(super) struct Item {
    docs: Vec<Attribute>,
    pub(super) name: Ident,
    kind: Kind,
    /// The keys whose values are functions of the configuration: `users`, `operators`, `config`.
    rules: Vec<(Ident, Expr)>,
    calls: Vec<Call>,
    /// A machine's other keys, which `machine!` interprets.
    settings: Vec<(Ident, Expr)>,
}

/// Parses everything from the kind to the type, and returns the item's name with its kind.
fn head(input: ParseStream<'_>) -> syn::Result<(Ident, Kind)> {
    let word: Ident = input.parse()?;
    let direction = if input.peek2(Ident) {
        input.parse::<Ident>()?.to_string()
    } else {
        String::new()
    };
    let name = input.parse()?;
    input.parse::<Token![=]>()?;
    let expected = |what: &str| Err(Error::new(word.span(), format!("expected {what}")));
    let kind = match (word.to_string().as_str(), direction.as_str()) {
        ("function", "") => Kind::Function(input.parse()?),
        ("stream", "to_users") => Kind::ToUsers(input.parse()?),
        ("stream", "from_users") => Kind::FromUsers(input.parse()?),
        ("collection", "read_only") => Kind::ReadOnly(input.parse()?),
        ("collection", "read_write") => Kind::ReadWrite(input.parse()?),
        ("machine", "") => Kind::Machine(input.parse()?),
        ("function" | "machine", _) => return expected(&format!("only a name after `{word}`")),
        ("stream", _) => return expected("`to_users` or `from_users` after `stream`"),
        ("collection", _) => return expected("`read_only` or `read_write` after `collection`"),
        _ => return expected("`function`, `stream` or `collection`, or `machine`"),
    };
    Ok((name, kind))
}

impl Parse for Item {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let docs = input.call(Attribute::parse_outer)?;
        if let Some(attr) = docs.iter().find(|attr| !attr.path().is_ident("doc")) {
            let message = "an item takes only doc comments: every build must have the same surface";
            return Err(Error::new_spanned(attr, message));
        }
        let (name, kind) = head(input)?;
        let mut item = Self {
            docs,
            name,
            kind,
            rules: Vec::new(),
            calls: Vec::new(),
            settings: Vec::new(),
        };
        while input.parse::<Option<Token![,]>>()?.is_some() && !input.peek(Token![;]) {
            item.add(input.parse()?)?;
        }
        input.parse::<Token![;]>()?;
        Ok(item)
    }
}

impl Item {
    fn add(&mut self, entry: Entry) -> syn::Result<()> {
        let (grammar, is_collection) = match self.kind {
            Kind::Function(_) => (Some(&function::GRAMMAR), false),
            Kind::ToUsers(_) | Kind::FromUsers(_) => (Some(&stream::GRAMMAR), false),
            Kind::ReadOnly(_) | Kind::ReadWrite(_) => (Some(&COLLECTION), true),
            Kind::Machine(_) => (None, false),
        };
        let key = &entry.key;
        let is_rule = key == "users" || key == "operators" || key == "config" && is_collection;
        let problem = if key == "require_ticket" {
            "would not be part of the deployment's id; use `users` and `operators`"
        } else if !is_rule && let Some(grammar) = grammar {
            self.calls.push(grammar.call(entry)?);
            return Ok(());
        } else if entry.side.is_some() {
            "takes no prefix"
        } else if !is_rule {
            self.settings.push((entry.key, entry.value));
            return Ok(());
        } else if self.rules.iter().any(|(other, _)| other == key) {
            "is given twice"
        } else if key == "operators" && matches!(self.kind, Kind::ReadWrite(_)) {
            "has no effect here, because every member may write to a `read_write` collection"
        } else {
            self.rules.push((entry.key, entry.value));
            return Ok(());
        };
        Err(Error::new(key.span(), format!("`{key}` {problem}")))
    }

    /// Generates the `Item` that describes this item for the configuration in the variable `spec`.
    pub(super) fn entry(&self, facade: &TokenTree, config: &Type, spec: &Ident) -> TokenStream {
        let kind = match self.kind {
            Kind::Function(_) => quote!(Function),
            Kind::ToUsers(_) => quote!(StreamToUsers),
            Kind::FromUsers(_) => quote!(StreamFromUsers),
            Kind::ReadOnly(_) => quote!(ReadOnlyCollection),
            Kind::ReadWrite(_) => quote!(ReadWriteCollection),
            Kind::Machine(_) => quote!(Machine),
        };
        let name = self.name.unraw().to_string();
        let rules = self.rules.iter();
        let rules = rules.map(|(key, rule)| quote!(.#key::<#config>(#spec, #rule)));
        let settings = (!self.settings.is_empty()).then(|| {
            let (all, keys) = (hygienic("settings"), self.settings.iter());
            let steps = keys.map(|(key, value)| quote!(#facade::machine!(@set #all, #key, #value)));
            quote! {
                .machine({
                    let #all = <#facade::machines::Config as ::core::default::Default>::default();
                    #(let #all = #steps;)*
                    #all
                })
            }
        });
        quote! {
            #facade::deployments::Item::new(#name, #facade::deployments::ItemKind::#kind)
                #(#rules)* #settings
        }
    }

    pub(super) const fn is_machine(&self) -> bool {
        matches!(self.kind, Kind::Machine(_))
    }

    /// Generates the function of the deployment's type that describes a machine.
    pub(super) fn description(
        &self,
        facade: &TokenTree,
        vis: &Visibility,
        config: &Type,
        index: usize,
    ) -> Option<TokenStream> {
        let Kind::Machine(machine) = &self.kind else {
            return None;
        };
        let (Self { docs, name, .. }, spec) = (self, hygienic("config"));
        let deployed = quote!(#facade::deployments::DeployedMachine);
        Some(quote! {
            #(#docs)*
            #[doc = ""]
            #[doc = " Returns the machine's name and settings."]
            #[must_use] #vis fn #name(#spec: &#config) -> #deployed<#machine> {
                #deployed::of::<Self>(#spec, #index)
            }
        })
    }

    /// Generates the type of the field in which the users' handles keep the opened item.
    pub(super) fn cache(&self, facade: &TokenTree) -> TokenStream {
        let Kind::Function(signature) = &self.kind else {
            return quote!(());
        };
        quote!(::std::sync::Arc<::std::sync::OnceLock<#facade::functions::Caller<#signature>>>)
    }

    /// Generates the method of the users' handles and that of the server.
    pub(super) fn methods(
        &self,
        facade: &TokenTree,
        vis: &Visibility,
        index: usize,
        cache: &Literal,
    ) -> [TokenStream; 2] {
        let Self { docs, name, .. } = self;
        let surface = quote!(self.binding().surface());
        let network = hygienic("network");
        let producer = |datum: &Type| {
            let calls = calls_of(&self.calls, PRODUCER);
            let build = quote!(#surface.producer::<#datum>(#index) #calls .build());
            let opened = stream::new_or_existing(facade, &build);
            let method = quote! {
                #[must_use] #vis fn #name(&self) -> #facade::streams::Producer<#datum> {
                    #opened
                }
            };
            ("Returns this node's producer of the stream.", method)
        };
        let consumer = |datum: &Type| {
            let calls = calls_of(&self.calls, CONSUMER);
            let method = quote! {
                #[must_use] #vis fn #name(&self) -> #facade::streams::Consumer<#datum> {
                    #surface.consumer::<#datum>(#index) #calls .build()
                }
            };
            ("Creates a consumer of the stream.", method)
        };
        let collection = |of: &Type, is_writer: bool| {
            let (doc, handle, open) = if is_writer {
                ("Opens a writer.", quote!(Writer), quote!(writer))
            } else {
                ("Opens a reader.", quote!(Reader), quote!(reader))
            };
            let method = quote! {
                #[must_use] #vis fn #name(
                    &self,
                    #network: &#facade::Network,
                ) -> <#of as #facade::collections::CollectionFromDef>::#handle {
                    #surface.#open::<#of>(#index, #network)
                }
            };
            (doc, method)
        };
        let methods = match &self.kind {
            Kind::Function(signature) => {
                let [calling, serving] = [CALLER, HANDLER].map(|side| calls_of(&self.calls, side));
                let caller = quote! {
                    #[must_use] #vis fn #name(&self) -> #facade::functions::Caller<#signature> {
                        ::core::clone::Clone::clone(
                            self.#cache.get_or_init(|| #surface.caller(#index) #calling .build()),
                        )
                    }
                };
                let handler = quote! {
                    #vis fn #name(&self) -> #facade::functions::handler::Builder<'_, #signature> {
                        #surface.handler(#index) #serving
                    }
                };
                [
                    ("Returns the caller, which is opened at first use.", caller),
                    ("Returns a builder for the function's handler.", handler),
                ]
            }
            Kind::ToUsers(datum) => [consumer(datum), producer(datum)],
            Kind::FromUsers(datum) => [producer(datum), consumer(datum)],
            Kind::ReadOnly(of) => [collection(of, false), collection(of, true)],
            Kind::ReadWrite(of) => [collection(of, true), collection(of, true)],
            Kind::Machine(of) => {
                let module = quote!(#facade::machines);
                let machine = quote!(self.binding().machine::<#of>(#index));
                let client = quote! {
                    #[must_use] #vis fn #name(&self, #network: &#facade::Network) -> #module::ClientOf<#of> {
                        #machine.client(#network)
                    }
                };
                let member = quote! {
                    ///
                    /// # Errors
                    /// Fails if a setting is invalid, or this node cannot be a member.
                    #vis fn #name(
                        &self,
                        #network: &#facade::Network,
                    ) -> ::core::result::Result<#module::Member<#of>, #module::Error> {
                        #machine.member(#network)
                    }
                };
                [
                    ("Opens a client, which holds no replica.", client),
                    (
                        "Starts a replica, which runs until the result is dropped.",
                        member,
                    ),
                ]
            }
        };
        methods.map(|(doc, method)| {
            let doc = format!(" {doc}");
            quote!(#(#docs)* #[doc = ""] #[doc = #doc] #method)
        })
    }
}
