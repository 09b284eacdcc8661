//! `#[precompiled]`: generates the machine code of an `async fn` in the crate that declares it.
//!
//! rustc treats the body of an `async fn` like generic code: every crate that awaits the function
//! compiles it again, with everything that it awaits or spawns. Boxing the future in an ordinary
//! function ends that (ADR 48).

use {
    proc_macro2::{Group, TokenStream, TokenTree},
    quote::{ToTokens, format_ident, quote},
    syn::{Error, FnArg, ItemFn, Pat, Result, ReturnType},
};

pub(crate) fn expand(input: TokenStream) -> Result<TokenStream> {
    let ItemFn {
        attrs,
        vis,
        modifiers,
        mut sig,
        block,
    } = syn::parse2(input)?;
    modifiers.require_empty()?;
    if sig.asyncness.is_none() || !sig.generics.params.is_empty() {
        return Err(Error::new_spanned(
            sig,
            "expected an `async fn` without generics",
        ));
    }
    let boxed = format_ident!("{}_boxed", sig.ident);
    let body = format_ident!("{}_body", sig.ident);
    let mut body_signature = sig.clone();
    body_signature.ident = body.clone();

    // Only the body binds its arguments mutably.
    let mut arguments = Vec::new();
    for input in &mut sig.inputs {
        match input {
            FnArg::Receiver(receiver) => {
                receiver.mutability = None;
                arguments.push(receiver.self_token.to_token_stream());
            }
            FnArg::Typed(typed) => {
                let Pat::Ident(name) = &mut *typed.pat else {
                    return Err(Error::new_spanned(typed, "expected a named argument"));
                };
                name.mutability = None;
                arguments.push(name.to_token_stream());
            }
        }
    }
    let inputs = name_lifetimes(sig.inputs.to_token_stream());
    let output = match &sig.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => name_lifetimes(output.to_token_stream()),
    };
    let scope = sig.receiver().map(|_| quote!(Self::));
    Ok(quote! {
        #(#attrs)*
        #vis #sig {
            // A future that programs have used as `Sync` must stay so.
            ::sync_wrapper::SyncFuture::new(#scope #boxed(#(#arguments),*)).await
        }

        #[inline(never)]
        #[allow(clippy::elidable_lifetime_names)]
        fn #boxed<'call>(#inputs) -> ::core::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>> {
            Box::pin(#scope #body(#(#arguments),*))
        }

        #body_signature #block
    })
}

/// Gives every reference without a lifetime the lifetime `'call`.
fn name_lifetimes(tokens: TokenStream) -> TokenStream {
    let is = |token: &TokenTree, sign| matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign);
    let mut named = TokenStream::new();
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        if let TokenTree::Group(group) = &token {
            Group::new(group.delimiter(), name_lifetimes(group.stream())).to_tokens(&mut named);
        } else if is(&token, '&') && !tokens.peek().is_some_and(|next| is(next, '\'')) {
            named.extend(quote!(&'call));
        } else {
            token.to_tokens(&mut named);
        }
    }
    named
}
