//! Syntax that all macros share.

use {
    proc_macro2::TokenTree,
    quote::quote,
    syn::{
        Expr, ExprLit, Ident, Lit, Token,
        parse::{Parse, ParseStream},
        token::{Comma, PathSep},
    },
};

/// Parses the leading `$crate;` and returns the token by which generated code refers to `mosaik`.
pub(crate) fn facade(input: ParseStream<'_>) -> syn::Result<TokenTree> {
    let facade = input.parse()?;
    input.parse::<Token![;]>()?;
    Ok(facade)
}

/// The id in a declaration: a string literal or a `UniqueId`
/// expression.
pub(crate) struct IdExpr(pub(crate) Expr);

impl IdExpr {
    /// Generates an expression of type `UniqueId`. Reports show the id as its literal, or else as
    /// the `declared` type.
    pub(crate) fn tokens(&self, facade: &TokenTree, declared: &Ident) -> proc_macro2::TokenStream {
        let mut expr = &self.0;
        // An expression captured by `macro_rules!` arrives wrapped in an invisible group.
        while let Expr::Group(group) = expr {
            expr = &group.expr;
        }
        match expr {
            Expr::Lit(ExprLit {
                lit: Lit::Str(text),
                ..
            }) => quote!(#facade::UniqueId::from(#text)),
            other => {
                let name = declared.to_string();
                quote!(#facade::UniqueId::named(#other, #name))
            }
        }
    }
}

/// A setting: `key: value`, or `side key: value`.
pub(crate) struct Entry {
    pub(crate) side: Option<syn::Ident>,
    pub(crate) key: syn::Ident,
    pub(crate) value: Expr,
}

impl Entry {
    /// Whether `input` starts with `key:` or `side key:`, and not with an expression.
    pub(crate) fn is_next(input: ParseStream<'_>) -> bool {
        let colon = |is_colon: bool, is_path: bool| is_colon && !is_path;
        input.peek(syn::Ident)
            && (colon(input.peek2(Token![:]), input.peek2(PathSep))
                || input.peek2(syn::Ident) && colon(input.peek3(Token![:]), input.peek3(PathSep)))
    }
}

impl Parse for Entry {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let first = input.parse()?;
        let (side, key) = if input.peek(syn::Ident) {
            (Some(first), input.parse()?)
        } else {
            (None, first)
        };
        input.parse::<Token![:]>()?;
        Ok(Self {
            side,
            key,
            value: input.parse()?,
        })
    }
}

/// Parses the rest of a declaration: an optional id, then settings, each preceded by a comma.
pub(crate) fn id_and_entries(input: ParseStream<'_>) -> syn::Result<(Option<IdExpr>, Vec<Entry>)> {
    let (mut id, mut entries) = (None, Vec::new());
    while !input.is_empty() {
        input.parse::<Comma>()?;
        if input.is_empty() {
            break;
        }
        if id.is_none() && entries.is_empty() && !Entry::is_next(input) {
            id = Some(IdExpr(input.parse()?));
        } else {
            entries.push(input.parse()?);
        }
    }
    Ok((id, entries))
}
