//! Serves `/v1/auth`, which lists and changes roles, tokens and certificates.

pub(crate) mod bodies;

use std::sync::Arc;

use api::auth::audit::Start;
use api::auth::{AuthStore, Change, Named, Token, TokenHash};
use api::budget::Reservation;
use api::service::{Call, Consistency, RequestError};
use api::wire::headers::ADMIN_CODE;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use tokio::task::spawn_blocking;

use self::bodies::{
    CertificateList, ChangeResponse, EnableAuth, NamedRole, NewBinding, NewToken, RoleList,
    TokenList,
};
use crate::auth::principal::{self, Need};
use crate::backend::Backend;
use crate::guard::Guard;
use crate::http::body::{self, RequestBody};
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::http::{auth_codes, header, json};

/// The resource that a path names. Names are still percent-encoded.
#[derive(Debug)]
pub(crate) enum AuthResource {
    Enable,
    Roles,
    Role(String),
    Tokens,
    Token(String),
    Certificates,
    Certificate(String),
    Audit,
}

/// Handles a request for `resource`.
pub(crate) async fn handle(
    guard: Guard,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    resource: AuthResource,
) -> Result<Reply, HttpError> {
    let state = Arc::clone(&guard.state);
    let known: &[_] =
        if matches!(resource, AuthResource::Audit) { &["after", "last"] } else { &[] };
    let start = audit_start(&Query::parse(head.uri.query(), known)?)?;
    let (call, service) = (state.call(caller, &head.headers)?, Arc::clone(&state.service));
    if head.method.is_safe() {
        let call = as_administrator(&guard, call)?;
        let (timeout, reservation) = (call.timeout, Reservation::default());
        let shown = async move { show(&*service, call, resource, start).await };
        let reply = state.execute(timeout, false, reservation, shown).await?;
        return reply.reserve(guard.response_budget(), false);
    }
    let (bytes, reservation) =
        body::receive(body, guard.body_budget(), body::Kind::Json, &state.options).await?;
    let mut secret = None;
    let change = change(resource, &head.method, &bytes, &mut secret)?;
    let (call, id) = match &change {
        Change::Enable { hash, .. } => {
            let actor = Some(guard.actor(&operator(&guard, head, *hash).await?));
            (Call { actor, ..call }, Some(hash.id()))
        }
        Change::CreateToken { hash, .. } => (as_administrator(&guard, call)?, Some(hash.id())),
        _ => (as_administrator(&guard, call)?, None),
    };
    change.check().map_err(HttpError::bad_request)?;
    let (timeout, has_new_secret) = (call.timeout, secret.is_some());
    let changed = async move {
        service.change_auth(call, change).await.map_err(|failure| match failure {
            RequestError::IdReused if has_new_secret => secret_lost(),
            failure => HttpError::from_service(&failure, true),
        })
    };
    let changed = state.execute(timeout, true, reservation, changed).await?;
    Ok(Reply::json(&ChangeResponse { changed, id, token: secret }).private())
}

fn audit_start(query: &Query<'_>) -> Result<Start, HttpError> {
    match (query.number("after")?, query.number("last")?) {
        (after, None) => Ok(Start::After(after.unwrap_or(0))),
        (None, Some(count)) => Ok(Start::Last(count)),
        _ => Err(HttpError::bad_request("after and last are both given: give one")),
    }
}

/// The error for a retry of a request whose secret the node generates. Each attempt has a new
/// secret, so the meta group sees a different request, and the first secret is not stored.
fn secret_lost() -> HttpError {
    let text = "this request id was used before, and a generated secret is shown only once; \
                revoke the token if the first attempt created one, and send `hash` to make \
                retries safe";
    HttpError::new(StatusCode::CONFLICT, "secret_lost", text).unknown()
}

/// Authorizes the call as an administrator's. It fails while auth is disabled on this node.
fn as_administrator(guard: &Guard, call: Call) -> Result<Call, HttpError> {
    let signed = Some(guard.authorize(call, Need::KnownAdmin)?).filter(|it| it.actor.is_some());
    signed.ok_or_else(|| HttpError::from_service(&RequestError::AuthDisabled, false))
}

/// Parses a write request. If it needs a token hash and has none, a new `secret` is generated.
fn change(
    resource: AuthResource,
    method: &Method,
    body: &[u8],
    secret: &mut Option<String>,
) -> Result<Change, HttpError> {
    let mut or_new = |hash: Option<TokenHash>| {
        hash.unwrap_or_else(|| TokenHash::of(secret.insert(Token::secret(rand::random()))))
    };
    let deletes = method == Method::DELETE;
    Ok(match resource {
        AuthResource::Enable => {
            let EnableAuth { hash, closed } = json::object_or_none(body, r#"{"closed":true}"#)?;
            Change::Enable { hash: or_new(hash), closed }
        }
        AuthResource::Role(name) if deletes => Change::DeleteRole(decoded(&name)?),
        AuthResource::Role(name) => {
            let example = r#"{"rules":[{"collection":"c","prefix":"a/","allow":["read"]}]}"#;
            let (name, change) = (decoded(&name)?, json::object(body, example)?);
            Change::PutRole { name, change, replace: method == Method::PUT }
        }
        AuthResource::Tokens => {
            let example = r#"{"role":"app","name":"web","ttl_ms":86400000}"#;
            let NewToken { hash, role, name, ttl_ms } = json::object(body, example)?;
            Change::CreateToken { hash: or_new(hash), role, name, ttl_ms }
        }
        // The id is not echoed, because the client may have sent the secret by mistake.
        AuthResource::Token(id) => Change::RevokeToken(id.parse().map_err(|_| {
            HttpError::bad_request("invalid token id: give the 16 hex digits from the token list")
        })?),
        AuthResource::Certificate(name) if deletes => Change::DeleteCertificate(decoded(&name)?),
        AuthResource::Certificate(name) => {
            let NewBinding { role } = json::object(body, r#"{"role":"app"}"#)?;
            Change::PutCertificate { name: decoded(&name)?, role }
        }
        AuthResource::Roles | AuthResource::Certificates | AuthResource::Audit => {
            return Err(HttpError::wrong_method());
        }
    })
}

/// Authenticates the operator who requests this token, and returns the principal's name.
async fn operator(guard: &Guard, head: &Parts, token: TokenHash) -> Result<String, HttpError> {
    if let Some(name) = guard.identity.credentials.operator() {
        return Ok(name);
    }
    let why = "only the operator can enable auth: present a certificate with the role admin or, \
               if the node verifies no certificates, the one-time code in its data directory";
    let Some(code) = header::single(&head.headers, &ADMIN_CODE)?.cloned() else {
        return Err(match guard.principal(Consistency::Linearizable) {
            Ok(Some(it)) if it.is_known() => principal::forbidden(why.to_owned()),
            Err(wrong) if wrong.code == auth_codes::UNKNOWN_TOKEN => {
                guard.state.auth_throttle.slow_down(guard.identity.credentials.address, wrong).await
            }
            _ => HttpError::new(StatusCode::UNAUTHORIZED, auth_codes::UNAUTHENTICATED, why),
        });
    };
    let (state, node) = (Arc::clone(&guard.state), &guard.state.options.node);
    let spend =
        move || state.admin_code.as_ref().is_some_and(|it| it.spend(code.as_bytes(), token));
    if spawn_blocking(spend).await.unwrap_or(false) {
        return Ok("operator:code".to_owned());
    }
    let text = format!("this is not the one-time code of {node}; read its file admin-code again");
    let wrong = HttpError::new(StatusCode::UNAUTHORIZED, auth_codes::WRONG_CODE, text);
    Err(guard.state.auth_throttle.slow_down(guard.identity.credentials.address, wrong).await)
}

async fn show(
    service: &dyn Backend,
    call: Call,
    resource: AuthResource,
    start: Start,
) -> Result<Reply, HttpError> {
    let failed = |failure| HttpError::from_service(&failure, false);
    if matches!(resource, AuthResource::Audit) {
        return Ok(Reply::lines(service.audit(call, start).await.map_err(failed)?).private());
    }
    let AuthStore { roles, tokens, certificates, .. } =
        &*service.auth_store(call).await.map_err(failed)?;
    let reply = match resource {
        AuthResource::Role(name) => {
            let name = decoded(&name)?;
            let absent =
                || failed(RequestError::NoSuch { what: "role", name: format!("{name:.128}") });
            Reply::json(&NamedRole(named(&name, &**roles.get(&name).ok_or_else(absent)?)))
        }
        AuthResource::Roles => {
            let roles = roles.iter().map(|(name, it)| NamedRole(named(name, &**it))).collect();
            Reply::json(&RoleList { roles })
        }
        AuthResource::Certificates => {
            let certs = certificates.iter().map(|(name, it)| named(name, it)).collect();
            Reply::json(&CertificateList { certs })
        }
        _ => Reply::json(&TokenList { tokens: tokens.values().map(|it| it.listed()).collect() }),
    };
    Ok(reply.private())
}

fn named<T>(name: &str, it: T) -> Named<T> {
    Named { name: name.to_owned(), it }
}

fn decoded(name: &str) -> Result<String, HttpError> {
    query::segment(name, "the name")
}
