//! Function definitions: one place that sets a function's id and its types.

use {
    super::{caller, context::CallContext, handle::Functions, handler},
    core::{
        future::Future,
        hash::{Hash, Hasher},
        marker::PhantomData,
    },
    mosaik_peers::{
        primitives::Datum,
        util::{FunctionId, impl_debug},
    },
    mosaik_primitives::stable_type_name,
};

/// A remote function implemented by a type, which can hold state.
///
/// ```no_run
/// # use mosaik::{CallContext, Function};
/// struct Greet {
///     greeting: String,
/// }
///
/// impl Function for Greet {
///     type Req = String;
///     type Res = String;
///     type Err = ();
///
///     async fn call(&self, name: String, _: CallContext) -> Result<String, ()> {
///         Ok(format!("{}, {name}", self.greeting))
///     }
/// }
/// ```
pub trait Function: Send + Sync + 'static {
    /// The type of the function's request.
    type Req: Datum;
    /// The type of the function's response.
    type Res: Datum;
    /// The application error.
    type Err: Datum;

    /// Whether a request may run more than once. If so, callers fail over when a handler is lost.
    const IDEMPOTENT: bool = false;

    /// Executes a request.
    fn call(
        &self,
        req: Self::Req,
        ctx: CallContext,
    ) -> impl Future<Output = Result<Self::Res, Self::Err>> + Send;

    /// Returns the function's default id, which changes if the types are moved or renamed.
    fn signature() -> FunctionId {
        FunctionId::from_parts(&[
            &*stable_type_name::<Self>(),
            &stable_type_name::<Self::Req>(),
            &stable_type_name::<Self::Res>(),
        ])
        .named(&stable_type_name::<Self>())
    }
}

/// A function from `Req` to `Res`, to be served or called.
pub struct FunctionDef<Req: Datum, Res: Datum, E: Datum = ()> {
    /// The function's id. If `None`, the id is derived from the request and response types.
    pub function_id: Option<FunctionId>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<Req: Datum, Res: Datum, E: Datum> FunctionDef<Req, Res, E> {
    /// Defines a function whose id is derived from the request and response types.
    pub const fn new() -> Self {
        Self {
            function_id: None,
            types: PhantomData,
        }
    }

    /// Defines a function with the given id.
    pub const fn with_function_id(function_id: FunctionId) -> Self {
        Self {
            function_id: Some(function_id),
            types: PhantomData,
        }
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Clone for FunctionDef<Req, Res, E> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Copy for FunctionDef<Req, Res, E> {}

impl<Req: Datum, Res: Datum, E: Datum> Default for FunctionDef<Req, Res, E> {
    fn default() -> Self {
        Self::new()
    }
}

impl_debug! { [Req: Datum, Res: Datum, E: Datum] FunctionDef<Req, Res, E> { function_id } }

impl<Req: Datum, Res: Datum, E: Datum> PartialEq for FunctionDef<Req, Res, E> {
    fn eq(&self, other: &Self) -> bool {
        self.function_id == other.function_id
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Eq for FunctionDef<Req, Res, E> {}

impl<Req: Datum, Res: Datum, E: Datum> Hash for FunctionDef<Req, Res, E> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.function_id.hash(state);
    }
}

impl Functions {
    /// Builds a handler. The function id is derived from the request and response types.
    pub fn handler<Req: Datum, Res: Datum, E: Datum>(&self) -> handler::Builder<'_, Req, Res, E> {
        self.handler_of(FunctionDef::new())
    }

    /// Builds a handler of the defined function.
    pub fn handler_of<Req: Datum, Res: Datum, E: Datum>(
        &self,
        def: FunctionDef<Req, Res, E>,
    ) -> handler::Builder<'_, Req, Res, E> {
        handler::Builder::new(self, def.function_id)
    }

    /// Builds a caller. The function id is derived from the request and response types.
    pub fn caller<Req: Datum, Res: Datum, E: Datum>(&self) -> caller::Builder<'_, Req, Res, E> {
        self.caller_of(FunctionDef::new())
    }

    /// Builds a caller of the defined function.
    pub fn caller_of<Req: Datum, Res: Datum, E: Datum>(
        &self,
        def: FunctionDef<Req, Res, E>,
    ) -> caller::Builder<'_, Req, Res, E> {
        caller::Builder::new(self, def.function_id)
    }

    /// Builds a caller of a [`Function`].
    pub fn caller_for<F: Function>(&self) -> caller::Builder<'_, F::Req, F::Res, F::Err> {
        caller::Builder::new(self, Some(F::signature())).idempotent(F::IDEMPOTENT)
    }
}
