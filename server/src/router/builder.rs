//! Wraps axum's `Router` and its `get`, `post` and so on, so that each handler states a permission.

use std::sync::Arc;

use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method};
use axum::routing::{MethodFilter, MethodRouter, any};

use super::StateRouter;
use super::endpoint::{Api, Endpoint, Handler, Protected, RouteOptions};
use crate::auth::Need;
use crate::state::ServerState;

/// A router whose routes belong to one API.
pub(super) struct ApiRouter {
    api: Api,
    router: StateRouter,
    /// Each path with its header `Allow`, which axum cannot list.
    #[cfg(test)]
    pub(super) declared: Vec<(&'static str, HeaderValue)>,
}

/// The handlers of one path.
#[derive(Default)]
pub(super) struct Methods {
    handlers: Vec<(Method, Protected)>,
    options: RouteOptions,
}

impl ApiRouter {
    pub(super) fn new(api: Api) -> Self {
        Self {
            api,
            router: StateRouter::new(),
            #[cfg(test)]
            declared: Vec::new(),
        }
    }

    pub(super) fn route(mut self, path: &'static str, methods: Methods) -> Self {
        let allow = methods.allow();
        let serve = |protected| {
            let options = methods.options;
            let endpoint =
                Arc::new(Endpoint { api: self.api, options, allow: allow.clone(), protected });
            move |State(state), context, request| endpoint.handle(state, context, request)
        };
        let mut by_method = any(serve(None));
        for (method, protected) in methods.handlers {
            let filter = MethodFilter::try_from(method).expect("axum knows the standard methods");
            by_method = by_method.on(filter, serve(Some(protected)));
        }
        self.router = route_with_empty(self.router, path, by_method);
        #[cfg(test)]
        self.declared.push((path, allow));
        self
    }
}

impl From<ApiRouter> for StateRouter {
    fn from(routes: ApiRouter) -> Self {
        routes.router
    }
}

/// Adds a route, whose last placeholder may also be empty. Its handler then says what is missing.
pub(super) fn route_with_empty(
    mut router: StateRouter,
    path: &str,
    methods: MethodRouter<Arc<ServerState>>,
) -> StateRouter {
    if let Some((prefix, _)) = path.rsplit_once('{').filter(|_| path.ends_with('}')) {
        router = router.route(prefix, methods.clone());
    }
    router.route(path, methods)
}

/// Handles `GET` and `HEAD`.
pub(super) fn get(need: Need, handler: impl for<'r> Handler<'r>) -> Methods {
    Methods::default().on(Method::GET, need, Box::new(handler))
}

pub(super) fn put(need: Need, handler: impl for<'r> Handler<'r>) -> Methods {
    Methods::default().on(Method::PUT, need, Box::new(handler))
}

pub(super) fn post(need: Need, handler: impl for<'r> Handler<'r>) -> Methods {
    Methods::default().on(Method::POST, need, Box::new(handler))
}

pub(super) fn delete(need: Need, handler: impl for<'r> Handler<'r>) -> Methods {
    Methods::default().on(Method::DELETE, need, Box::new(handler))
}

impl Methods {
    pub(super) fn put(self, need: Need, handler: impl for<'r> Handler<'r>) -> Self {
        self.on(Method::PUT, need, Box::new(handler))
    }

    pub(super) fn post(self, need: Need, handler: impl for<'r> Handler<'r>) -> Self {
        self.on(Method::POST, need, Box::new(handler))
    }

    pub(super) fn patch(self, need: Need, handler: impl for<'r> Handler<'r>) -> Self {
        self.on(Method::PATCH, need, Box::new(handler))
    }

    pub(super) fn delete(self, need: Need, handler: impl for<'r> Handler<'r>) -> Self {
        self.on(Method::DELETE, need, Box::new(handler))
    }

    /// Sets [`RouteOptions::omits_values`].
    pub(super) fn without_values(mut self) -> Self {
        self.options.omits_values = true;
        self
    }

    /// Sets [`RouteOptions::is_conditional`].
    pub(super) fn conditional(mut self) -> Self {
        self.options.is_conditional = true;
        self
    }

    /// Sets [`RouteOptions::is_event_source`].
    pub(super) fn event_source(mut self, matches: fn(&Parts) -> bool) -> Self {
        self.options.is_event_source = Some(matches);
        self
    }

    fn on(mut self, method: Method, need: Need, handler: Box<dyn for<'r> Handler<'r>>) -> Self {
        self.handlers.push((method, Protected { need, handler }));
        self
    }

    fn allow(&self) -> HeaderValue {
        let names = self.handlers.iter().map(|(method, _)| match *method {
            Method::GET => "GET, HEAD",
            _ => method.as_str(),
        });
        let names: Vec<_> = names.collect();
        names.join(", ").try_into().expect("the names of methods are ASCII")
    }
}
