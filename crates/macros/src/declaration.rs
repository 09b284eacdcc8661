//! The table-driven parser shared by `stream!`, `function!` and `collection!`.
//!
//! ```text
//! [#[attr]]* vis [side] Name[<generics>] = what [, "id" | id_expr] [, [side] key: value]*
//! ```
//!
//! Each macro has two *sides*, such as producer and consumer, and a table of keys. A key maps to a
//! builder method, and its [`Rule`] selects the side whose builder receives the call.

use {
    crate::{
        generics,
        input::{Entry, IdExpr, facade, id_and_entries},
    },
    proc_macro2::{Span, TokenStream, TokenTree},
    quote::quote,
    syn::{
        Attribute, Expr, Generics, Ident, Token, Visibility,
        parse::{Parse, ParseStream},
    },
};

pub(crate) struct Grammar {
    /// The kind of declaration, such as "stream", for error messages.
    pub(crate) what: &'static str,
    pub(crate) sides: [&'static str; 2],
    pub(crate) keys: &'static [(&'static str, Rule)],
}

/// An index into [`Grammar::sides`].
pub(crate) type Side = usize;

/// Maps a key and its optional side prefix to a method call on one or both builders.
pub(crate) enum Rule {
    /// A requirement that one side must meet and the other side checks. A prefix such as
    /// `producer` names the side that must meet it, so the method is called on the other side's
    /// builder. Without a prefix, it is called on both builders.
    Enforced(&'static str),
    /// Applies to the side named before the key, or to both sides if none is named.
    Named(&'static str),
    /// Applies only to the given side. A prefix naming the other side is an error.
    Only(Side, &'static str),
    /// Always calls a method on both sides' builders. Without a side prefix, that method is
    /// `unnamed`. With a prefix, `named[side]` holds the method, or the error to report if that
    /// prefix is not allowed.
    Both {
        unnamed: &'static str,
        named: [Result<&'static str, &'static str>; 2],
    },
    /// Calls the method on both sides' builders, and refuses a prefix with this error.
    Shared(&'static str, &'static str),
}

pub(crate) struct Call {
    side: Option<Side>,
    method: Ident,
    value: Expr,
}

/// A parsed declaration. `What` is the syntax after `=`: a type or a function signature.
pub(crate) struct Declaration<What> {
    pub(crate) facade: TokenTree,
    attrs: Vec<Attribute>,
    vis: Visibility,
    /// The only side to expose, or `None` for both.
    pub(crate) only: Option<Side>,
    pub(crate) name: Ident,
    generics: Generics,
    pub(crate) what: What,
    pub(crate) id: Option<IdExpr>,
    calls: Vec<Call>,
}

impl Grammar {
    fn side(&self, name: &Ident) -> syn::Result<Side> {
        let [first, second] = self.sides;
        let found = self.sides.iter().position(|side| name == side);
        found.ok_or_else(|| {
            let message = format!("expected `{first}` or `{second}`");
            syn::Error::new(name.span(), message)
        })
    }

    pub(crate) fn call(&self, Entry { side, key, value }: Entry) -> syn::Result<Call> {
        let error = |message: String| syn::Error::new(key.span(), message);
        let named = side.as_ref().map(|side| self.side(side)).transpose()?;
        let rule = self.keys.iter().find(|(name, _)| key == name);
        let (side, method) = match rule.map(|(_, rule)| rule) {
            None => {
                return Err(error(format!("unknown {} config key `{key}`", self.what)));
            }
            Some(Rule::Enforced(method)) => (named.map(|side| 1 - side), method),
            Some(Rule::Named(method)) => (named, method),
            Some(Rule::Only(owner, _)) if named.is_some_and(|named| named != *owner) => {
                let owner = self.sides[*owner];
                return Err(error(format!("`{key}` is a {owner}-side config key")));
            }
            Some(Rule::Only(owner, method)) => (Some(*owner), method),
            Some(Rule::Shared(_, why)) if named.is_some() => return Err(error((*why).to_owned())),
            Some(Rule::Shared(method, _)) => (None, method),
            Some(Rule::Both { unnamed, .. }) if named.is_none() => (None, unnamed),
            Some(Rule::Both { named: methods, .. }) => {
                let method = methods[named.unwrap_or_default()].as_ref();
                (None, method.map_err(|why| error((*why).to_owned()))?)
            }
        };
        Ok(Call {
            side,
            method: Ident::new(method, key.span()),
            value,
        })
    }
}

impl<What: Parse> Declaration<What> {
    pub(crate) fn parse(input: ParseStream<'_>, grammar: &Grammar) -> syn::Result<Self> {
        let facade = facade(input)?;
        let attrs = input.call(Attribute::parse_outer)?;
        let vis = input.parse()?;
        let first: Ident = input.parse()?;
        let (only, name) = if input.peek(Ident) {
            (Some(grammar.side(&first)?), input.parse()?)
        } else {
            (None, first)
        };
        let generics = input.parse()?;
        input.parse::<Token![=]>()?;
        let what = input.parse()?;
        let (id, entries) = id_and_entries(input)?;
        let calls = entries.into_iter().map(|entry| grammar.call(entry));
        Ok(Self {
            facade,
            attrs,
            vis,
            only,
            name,
            generics,
            what,
            id,
            calls: calls.collect::<syn::Result<_>>()?,
        })
    }
}

impl<What> Declaration<What> {
    pub(crate) fn definition(&self) -> TokenStream {
        generics::definition(&self.attrs, &self.vis, &self.name, &self.generics)
    }

    /// Generates an `impl` block for the declared type, with the declaration's `#[cfg]` attributes.
    /// `of` is empty for an inherent block, and otherwise a trait's path followed by `for`.
    fn block(&self, attrs: &TokenStream, of: &TokenStream, items: &TokenStream) -> TokenStream {
        let (name, cfgs) = (&self.name, generics::cfgs(&self.attrs));
        let (impl_generics, type_generics, where_clause) = self.generics.split_for_impl();
        quote! {
            #(#cfgs)*
            #attrs
            impl #impl_generics #of #name #type_generics #where_clause {
                #items
            }
        }
    }

    pub(crate) fn trait_impl(&self, path: &TokenStream, items: &TokenStream) -> TokenStream {
        self.block(&quote!(#[automatically_derived]), &quote!(#path for), items)
    }

    pub(crate) fn inherent_impl(&self, attrs: &TokenStream, items: &TokenStream) -> TokenStream {
        self.block(attrs, &TokenStream::new(), items)
    }

    pub(crate) fn has(&self, side: Side) -> bool {
        self.only.is_none_or(|only| only == side)
    }

    /// Generates the builder calls for `side`, in source order.
    pub(crate) fn calls(&self, side: Side) -> TokenStream {
        calls_of(&self.calls, side)
    }
}

/// Generates those of `calls` that apply to the builder of `side`.
pub(crate) fn calls_of(calls: &[Call], side: Side) -> TokenStream {
    let calls = calls.iter();
    let calls = calls.filter(|call| call.side.is_none_or(|called| called == side));
    let calls = calls.map(|Call { method, value, .. }| quote!(.#method(#value)));
    quote!(#(#calls)*)
}

/// Returns a hygienic identifier, which user expressions cannot refer to.
pub(crate) fn hygienic(name: &str) -> Ident {
    Ident::new(name, Span::mixed_site())
}

/// Generates the return type of a function that waits for a handle to be online.
pub(crate) fn future_of(handle: &TokenStream) -> TokenStream {
    quote! {
        impl ::core::future::Future<Output = #handle>
            + ::core::marker::Send
            + ::core::marker::Sync
            + 'static
    }
}
