//! `function!`: expands the declaration of a function to a type that creates its handlers and callers.
//!
//! A side prefix on `require` names the side that must meet the requirement; the other side
//! enforces it. Ticket requirements are part of the function's id, so both builders receive them.

use {
    crate::declaration::{Declaration, Grammar, Rule, Side, future_of, hygienic},
    proc_macro2::TokenStream,
    quote::{ToTokens, format_ident, quote},
    syn::{
        GenericArgument, PathArguments, Token, Type,
        parse::{Parse, ParseStream, Parser},
    },
};

pub(crate) const HANDLER: Side = 0;
pub(crate) const CALLER: Side = 1;

pub(crate) const GRAMMAR: Grammar = Grammar {
    what: "function",
    sides: ["handler", "caller"],
    keys: &[
        ("require", Rule::Enforced("require")),
        (
            "require_ticket",
            Rule::Both {
                unnamed: "require_ticket",
                named: [Ok("require_handler_ticket"), Ok("require_caller_ticket")],
            },
        ),
        ("timeout", Rule::Only(CALLER, "with_call_timeout")),
        ("online_when", Rule::Only(CALLER, "online_when")),
        ("prefer", Rule::Only(CALLER, "prefer")),
        ("idempotent", Rule::Only(CALLER, "idempotent")),
        ("include_local", Rule::Only(CALLER, "include_local")),
        ("max_concurrent", Rule::Only(HANDLER, "with_max_concurrent")),
        (
            "run_to_completion",
            Rule::Only(HANDLER, "run_to_completion"),
        ),
    ],
};

/// `Request -> Answer`, or `Request -> Result<Answer, Error>`.
pub(crate) struct Signature {
    request: Type,
    answer: Type,
    error: Type,
}

impl Parse for Signature {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let request = input.parse()?;
        input.parse::<Token![->]>()?;
        let returned: Type = input.parse()?;
        let (answer, error) = match result(&returned) {
            Some((answer, error)) => (answer.clone(), error.clone()),
            None => (returned, syn::parse_quote!(())),
        };
        Ok(Self {
            request,
            answer,
            error,
        })
    }
}

/// Generates the three type arguments of a caller or a handler.
impl ToTokens for Signature {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        let (request, answer, error) = (&self.request, &self.answer, &self.error);
        tokens.extend(quote!(#request, #answer, #error));
    }
}

/// Splits an unqualified `Result<T, E>` into `T` and `E`. Returns `None` for any other type.
fn result(returned: &Type) -> Option<(&Type, &Type)> {
    let mut returned = returned;
    // A type captured by `macro_rules!` arrives wrapped in an invisible group.
    while let Type::Group(group) = returned {
        returned = &group.elem;
    }
    let Type::Path(path) = returned else {
        return None;
    };
    let segment = path.path.segments.first()?;
    let is_bare = path.qself.is_none()
        && path.path.leading_colon.is_none()
        && path.path.segments.len() == 1
        && segment.ident == "Result";
    let PathArguments::AngleBracketed(arguments) = &segment.arguments else {
        return None;
    };
    let mut types = arguments.args.iter().map(|argument| match argument {
        GenericArgument::Type(of) => Some(of),
        _ => None,
    });
    match (types.next(), types.next(), types.next()) {
        (Some(Some(answer)), Some(Some(error)), None) if is_bare => Some((answer, error)),
        _ => None,
    }
}

/// Generates the `FunctionDef`. Without an explicit id, derives one from the type names.
fn definition(function: &Declaration<Signature>) -> TokenStream {
    let Declaration { facade, what, .. } = function;
    let (request, answer) = (&what.request, &what.answer);
    let id = if let Some(id) = &function.id {
        id.tokens(facade, &function.name)
    } else {
        let name = function.name.to_string();
        quote! {
            #facade::functions::FunctionId::from_parts(&[
                &*#facade::primitives::stable_type_name::<Self>(),
                &*#facade::primitives::stable_type_name::<#request>(),
                &*#facade::primitives::stable_type_name::<#answer>(),
            ]).named(#name)
        }
    };
    quote!(#facade::functions::FunctionDef::<#what>::with_function_id(#id))
}

fn handler(function: &Declaration<Signature>) -> TokenStream {
    let Declaration { facade, what, .. } = function;
    let (request, answer, error) = (&what.request, &what.answer, &what.error);
    let (definition, calls) = (definition(function), function.calls(HANDLER));
    let network = hygienic("network");
    let serve = hygienic("serve");
    // Type parameters are not hygienic, so use names unlikely to collide with the user's.
    let (function_type, future) = (format_ident!("__Serve"), format_ident!("__Answer"));
    let items = quote! {
        type Req = #request;
        type Res = #answer;
        type Err = #error;
        type Handler = #facade::functions::Handler<#what>;

        fn handler<#function_type, #future>(
            #network: &#facade::Network,
            #serve: #function_type,
        ) -> ::core::result::Result<Self::Handler, #facade::functions::handler::BuilderError>
        where
            #function_type: ::core::ops::Fn(
                    Self::Req,
                    #facade::functions::CallContext,
                ) -> #future
                + ::core::marker::Send
                + ::core::marker::Sync
                + 'static,
            #future: ::core::future::Future<
                    Output = ::core::result::Result<Self::Res, Self::Err>,
                > + ::core::marker::Send
                + 'static,
        {
            #network.functions().handler_of(#definition) #calls .serve(#serve)
        }
    };
    function.trait_impl(&quote!(#facade::functions::FunctionHandler), &items)
}

fn caller(function: &Declaration<Signature>) -> TokenStream {
    let Declaration { facade, what, .. } = function;
    let (definition, calls) = (definition(function), function.calls(CALLER));
    let network = hygienic("network");
    let opened = hygienic("opened");
    let path = quote!(#facade::functions::FunctionCaller);
    let future = future_of(&quote!(Self::Caller));
    let items = quote! {
        type Caller = #facade::functions::Caller<#what>;

        fn caller(#network: &#facade::Network) -> Self::Caller {
            #network.functions().caller_of(#definition) #calls .build()
        }

        fn online_caller(#network: &#facade::Network) -> #future {
            let #opened = <Self as #path>::caller(#network);
            async move {
                #opened.when().online().await;
                #opened
            }
        }
    };
    function.trait_impl(&path, &items)
}

/// Expands `function!`. The input is the crate's path (`$crate`), a `;`, and the declaration.
pub(crate) fn expand(input: TokenStream) -> syn::Result<TokenStream> {
    let parse = |input: ParseStream<'_>| Declaration::parse(input, &GRAMMAR);
    let function: Declaration<Signature> = parse.parse2(input)?;
    let definition = function.definition();
    let handler = function.has(HANDLER).then(|| handler(&function));
    let caller = function.has(CALLER).then(|| caller(&function));
    Ok(quote!(#definition #handler #caller))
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
                quote!(F = u8 -> u8, colour: 1),
                "unknown function config key `colour`",
            ),
            (
                quote!(F = u8 -> u8, handler timeout: t),
                "`timeout` is a caller-side config key",
            ),
            (
                quote!(F = u8 -> u8, handler online_when: o),
                "`online_when` is a caller-side config key",
            ),
            (
                quote!(F = u8 -> u8, caller max_concurrent: 1),
                "`max_concurrent` is a handler-side config key",
            ),
            (
                quote!(pub producer F = u8 -> u8),
                "expected `handler` or `caller`",
            ),
            (quote!(F = u8), "expected `->`"),
        ] {
            assert_eq!(error(&input), text);
        }
    }

    #[test]
    fn only_a_bare_result_of_two_types_has_an_error() {
        let split = |returned: TokenStream| {
            let returned: Type = syn::parse2(returned).unwrap();
            result(&returned).map(|(answer, error)| quote!(#answer, #error).to_string())
        };
        assert_eq!(
            split(quote!(Result<u8, String>)),
            Some("u8 , String".into())
        );
        for whole in [
            quote!(std::result::Result<u8, String>),
            quote!(Result<u8>),
            quote!(io::Result<u8>),
            quote!(Outcome<u8, String>),
            quote!(::Result<u8, String>),
            quote!((u8, String)),
        ] {
            assert_eq!(split(whole.clone()), None, "{whole}");
        }
    }
}
