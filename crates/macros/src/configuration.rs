//! `#[derive(Configuration)]`: lists a struct's fields for a deployment's fingerprint.
//!
//! Every field needs an attribute, so that a new field cannot stay out of the id by accident.

use {
    proc_macro2::TokenStream,
    quote::{quote, quote_spanned},
    std::collections::BTreeMap,
    syn::{
        Attribute, Data, DataStruct, DeriveInput, Error, Field, Fields, Ident, LitInt, LitStr,
        Path, ext::IdentExt, spanned::Spanned,
    },
};

/// The attributes that take a field number. Each is also the name of a method of `Fields`.
const NUMBERED: [&str; 4] = ["content", "access", "nested", "flatten"];

enum Role {
    Intent,
    Numbered(Ident, u16),
    Excluded,
}

fn role_of(attr: &Attribute) -> syn::Result<Option<Role>> {
    let Some(name) = attr.path().get_ident() else {
        return Ok(None);
    };
    if name == "intent" {
        attr.meta.require_path_only()?;
        Ok(Some(Role::Intent))
    } else if name == "not_consensus" {
        match attr.parse_args::<LitStr>() {
            Ok(reason) if !reason.value().trim().is_empty() => Ok(Some(Role::Excluded)),
            _ => Err(Error::new_spanned(
                attr,
                "say why nodes may disagree on this field: `#[not_consensus(\"reason\")]`",
            )),
        }
    } else if NUMBERED.iter().any(|numbered| name == numbered) {
        let number = attr.parse_args::<LitInt>().and_then(|it| it.base10_parse());
        let number = number.map_err(|_| {
            let message = format!("expected a field number up to 65535, as in `#[{name}(1)]`");
            Error::new_spanned(attr, message)
        })?;
        Ok(Some(Role::Numbered(name.clone(), number)))
    } else {
        Ok(None)
    }
}

fn role(field: &Field, name: &Ident) -> syn::Result<Role> {
    let roles = field.attrs.iter().map(role_of);
    let roles = roles.filter_map(Result::transpose);
    let mut roles = roles.collect::<syn::Result<Vec<_>>>()?;
    let message = match roles.pop() {
        Some(role) if roles.is_empty() => return Ok(role),
        Some(_) => format!("`{name}` has several `Configuration` attributes; keep one"),
        None => format!(
            "`{name}` is neither part of the deployment's id nor excluded from it. If all nodes \
             must agree on it, add `#[content(N)]`, `#[access(N)]` or `#[nested(N)]` with an \
             unused number, or `#[intent]` for the `Instance`. Otherwise add \
             `#[not_consensus(\"reason\")]`"
        ),
    };
    Err(Error::new(name.span(), message))
}

/// Returns the path of the mosaik crate, which `#[configuration(crate = path)]` overrides.
fn facade(attrs: &[Attribute]) -> syn::Result<Path> {
    let mut facade = syn::parse_quote!(::mosaik);
    for attr in attrs {
        if attr.path().is_ident("configuration") {
            attr.parse_nested_meta(|meta| {
                if !meta.path.is_ident("crate") {
                    return Err(meta.error("expected `crate = path`"));
                }
                facade = meta.value()?.parse()?;
                Ok(())
            })?;
        }
    }
    Ok(facade)
}

pub(crate) fn expand(input: TokenStream) -> syn::Result<TokenStream> {
    let input: DeriveInput = syn::parse2(input)?;
    let Data::Struct(DataStruct {
        fields: Fields::Named(named),
        ..
    }) = &input.data
    else {
        let message = "a `Configuration` is a struct with named fields; to use another type as a \
                       `#[content]` field, implement `Canonical` for it";
        return Err(Error::new(input.ident.span(), message));
    };
    let facade = facade(&input.attrs)?;
    let module = quote!(#facade::deployments);
    let fields = quote!(fields);
    let (mut calls, mut instances, mut numbers) = (Vec::new(), Vec::new(), BTreeMap::new());
    for field in &named.named {
        let (name, of) = (field.ident.as_ref().expect("a named field"), &field.ty);
        let (text, value) = (name.unraw().to_string(), quote!(self.#name));
        // Span the argument on the field's type, so that a wrong type is reported there.
        let value = quote_spanned!(of.span()=> &#value);
        match role(field, name)? {
            Role::Excluded => {}
            Role::Intent => {
                instances.push(quote!(1));
                calls.push(quote!(#fields.intent(#value);));
            }
            Role::Numbered(method, number) => {
                if let Some(other) = numbers.insert(number, name) {
                    let message = format!("`{other}` already has the field number {number}");
                    return Err(Error::new(name.span(), message));
                }
                if method == "nested" || method == "flatten" {
                    instances.push(quote!(<#of as #module::Configuration>::INSTANCES));
                }
                let text = (method != "flatten").then(|| quote!(#text,));
                calls.push(quote!(#fields.#method(#number, #text #value);));
            }
        }
    }
    let name = &input.ident;
    let (impl_generics, type_generics, where_clause) = input.generics.split_for_impl();
    Ok(quote! {
        #[automatically_derived]
        impl #impl_generics #module::Configuration for #name #type_generics #where_clause {
            const INSTANCES: usize = 0 #(+ #instances)*;

            fn describe(&self, #fields: &mut #module::Fields) {
                #(#calls)*
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_outside_the_id_does_not_compile() {
        for (fields, text) in [
            (quote!(a: u8), "`a` is neither part of the deployment's id"),
            (quote!(#[doc = ""] a: u8), "add `#[not_consensus("),
            (quote!(#[not_consensus] a: u8), "say why"),
            (quote!(#[not_consensus(" ")] a: u8), "say why"),
            (quote!(#[content] a: u8), "as in `#[content(1)]`"),
            (quote!(#[access(65536)] a: u8), "up to 65535"),
            (quote!(#[content(1)] #[intent] a: u8), "keep one"),
            (
                quote!(#[content(1)] a: u8, #[nested(1)] b: B),
                "`a` already has the field number 1",
            ),
        ] {
            let error = expand(quote!(struct Config { #fields })).unwrap_err();
            assert!(error.to_string().contains(text), "{fields}: {error}");
        }
        let error = expand(quote!(
            struct Config(u8);
        ))
        .unwrap_err();
        assert!(error.to_string().contains("named fields"));
    }
}
