//! Serves `/v1/auth`, which lists and changes roles, tokens, users and certificates.

pub(crate) mod bodies;

use std::sync::Arc;

use api::auth::audit::Start;
use api::auth::wire::{Caller, RoleChange};
use api::auth::{AuthStore, Change, Named, Role, Token, TokenHash, User, UserChange};
use api::service::{Call, Consistency, ErrorCode, RequestError};
use api::wire::headers::ADMIN_CODE;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use bytes::Bytes;
use tokio::task::spawn_blocking;

use self::bodies::{
    CertificateList, ChangeResponse, EnableAuth, NamedRole, NewBinding, NewToken, RoleBody,
    RoleList, TokenList, UserBody, UserList,
};
use crate::auth::principal::{self, Need};
use crate::call::Access;
use crate::guard::Guard;
use crate::http::body;
use crate::http::error::HttpError;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::http::{header, json};
use crate::request::Request;

/// The parts of a request that describe a change of the auth store.
struct AuthInput<'r> {
    /// The role, token or certificate in the path, still percent-encoded.
    name: &'r str,
    method: &'r Method,
    body: Bytes,
    /// The secret that this node generated, because the request has no hash of one.
    secret: Option<String>,
    /// Whether this node knows that auth is enabled.
    is_enabled: bool,
}

impl AuthInput<'_> {
    /// Returns the name in the path. A body that was saved from a response may repeat it.
    fn name(&self, in_body: Option<&str>) -> Result<String, HttpError> {
        let name = decoded(self.name)?;
        json::expect_name(in_body, &name).map(|()| name)
    }

    fn hash_or_new(&mut self, hash: Option<TokenHash>) -> TokenHash {
        hash.unwrap_or_else(|| TokenHash::of(self.secret.insert(Token::secret(rand::random()))))
    }
}

/// Handles `POST /v1/auth/enable`.
pub(crate) async fn enable(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| {
        let EnableAuth { hash, closed } = json::object_or_none(&input.body, r#"{"closed":true}"#)?;
        let text = "enabling auth cannot be undone, so choose: `closed: true` rejects requests \
                    without credentials, and `closed: false` gives everybody full access";
        let unchanged = input.is_enabled.then_some(false);
        let closed = closed.or(unchanged).ok_or_else(|| HttpError::bad_request(text))?;
        Ok(Change::Enable { hash: input.hash_or_new(hash), closed })
    })
    .await
}

/// Handles `GET /v1/auth/whoami`, which needs no majority.
pub(crate) async fn whoami(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let principal = request.guard.principal(Consistency::Linearizable)?;
    let principal = principal.ok_or_else(|| read_error(RequestError::AuthDisabled))?;
    let caller = Caller {
        principal: principal.names.principal.clone(),
        role: principal.role_name().to_owned(),
        access: (&*principal.role).into(),
    };
    finish(Reply::json(&caller), &request)
}

/// Handles `GET /v1/auth/roles`.
pub(crate) async fn roles(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let store = read_store(&mut request).await?;
    let roles = store.roles.iter().map(|(name, role)| named_role(name, role)).collect();
    finish(Reply::json(&RoleList { roles }), &request)
}

/// Handles `GET /v1/auth/roles/NAME`.
pub(crate) async fn role(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let store = read_store(&mut request).await?;
    let name = decoded(request.segment(3))?;
    let absent = || read_error(RequestError::NoSuch { what: "role", name: format!("{name:.128}") });
    let role = store.roles.get(&name).ok_or_else(absent)?;
    finish(Reply::json(&named_role(&name, role)), &request)
}

/// Handles `PUT` and `PATCH /v1/auth/roles/NAME`.
pub(crate) async fn put_role(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| {
        let example = r#"{"rules":[{"collection":"c","prefix":"a/","allow":["read"]}]}"#;
        let RoleBody { name, rules, limits } = json::object(&input.body, example)?;
        let name = input.name(name.as_deref())?;
        let change = RoleChange { rules, limits }.try_into();
        let change = change.map_err(|why: String| HttpError::bad_request(why))?;
        Ok(Change::PutRole { name, change, replace: input.method == Method::PUT })
    })
    .await
}

/// Handles `DELETE /v1/auth/roles/NAME`.
pub(crate) async fn delete_role(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| decoded(input.name).map(Change::DeleteRole)).await
}

/// Handles `GET /v1/auth/tokens`.
pub(crate) async fn tokens(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let store = read_store(&mut request).await?;
    let tokens = store.tokens.values().map(|token| token.listed()).collect();
    finish(Reply::json(&TokenList { tokens }), &request)
}

/// Handles `POST /v1/auth/tokens`.
pub(crate) async fn create_token(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| {
        let example = r#"{"role":"app","name":"web","ttl_ms":86400000}"#;
        let NewToken { hash, role, name, ttl_ms } = json::object(&input.body, example)?;
        Ok(Change::CreateToken { hash: input.hash_or_new(hash), role, name, ttl_ms })
    })
    .await
}

/// Handles `DELETE /v1/auth/tokens/ID`.
pub(crate) async fn revoke_token(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| {
        // The id is not echoed, because the client may have sent the secret by mistake.
        let text = "invalid token id: give the 16 hex digits from the token list";
        input.name.parse().map(Change::RevokeToken).map_err(|_| HttpError::bad_request(text))
    })
    .await
}

/// Handles `GET /v1/auth/users`.
pub(crate) async fn users(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let store = read_store(&mut request).await?;
    let users = store.users.iter().map(User::listed).collect();
    finish(Reply::json(&UserList { users }), &request)
}

/// Handles `PATCH /v1/auth/users/NAME`.
pub(crate) async fn put_user(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| {
        let example = r#"{"role":"app","password":{"salt":"HEX","hash":"HEX"}}"#;
        // The parser's message could quote a password that was sent in place of its hash.
        let invalid = |_| HttpError::bad_request(format!("invalid body: send one like {example}"));
        let UserBody { name, role, password, .. } =
            json::object(&input.body, example).map_err(invalid)?;
        let change = UserChange { role, password };
        Ok(Change::PutUser { name: input.name(name.as_deref())?, change })
    })
    .await
}

/// Handles `DELETE /v1/auth/users/NAME`.
pub(crate) async fn delete_user(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| decoded(input.name).map(Change::DeleteUser)).await
}

/// Handles `GET /v1/auth/certs`.
pub(crate) async fn certificates(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let store = read_store(&mut request).await?;
    let certs = store.certificates.iter().map(|(name, binding)| named(name, binding)).collect();
    finish(Reply::json(&CertificateList { certs }), &request)
}

/// Handles `PUT /v1/auth/certs/NAME`.
pub(crate) async fn bind(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| {
        let NewBinding { name, role, .. } = json::object(&input.body, r#"{"role":"app"}"#)?;
        Ok(Change::PutCertificate { name: input.name(name.as_deref())?, role })
    })
    .await
}

/// Handles `DELETE /v1/auth/certs/NAME`.
pub(crate) async fn unbind(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, |input| decoded(input.name).map(Change::DeleteCertificate)).await
}

/// Handles `GET /v1/auth/audit`.
pub(crate) async fn audit(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let start = audit_start(&request.query(&["after", "last"])?)?;
    let call = signed(&request.guard, request.call()?, Need::Audit)?;
    let service = Arc::clone(&request.state().service);
    let timeout = call.timeout;
    let read = async move { service.audit(call, start).await.map_err(read_error) };
    let records = request.execute(timeout, Access::Read, read).await?;
    finish(Reply::lines(records), &request)
}

async fn read_store(request: &mut Request<'_>) -> Result<Arc<AuthStore>, HttpError> {
    request.query(&[])?;
    let call = signed(&request.guard, request.call()?, Need::Audit)?;
    let service = Arc::clone(&request.state().service);
    let timeout = call.timeout;
    let read = async move { service.auth_store(call).await.map_err(read_error) };
    request.execute(timeout, Access::Read, read).await
}

fn read_error(failure: RequestError) -> HttpError {
    HttpError::from_service(&failure, false)
}

fn finish(reply: Reply, request: &Request<'_>) -> Result<Reply, HttpError> {
    reply.private().reserve(request.guard.account(), false)
}

/// Makes the change that `parse` finds in the request.
async fn change(
    mut request: Request<'_>,
    parse: fn(&mut AuthInput<'_>) -> Result<Change, HttpError>,
) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let call = request.call()?;
    let body = request.body(body::Kind::Json).await?;
    let head = request.head;
    let is_enabled = request.state().auth_status().enabled;
    let name = request.segment(3);
    let mut input = AuthInput { name, method: &head.method, body, secret: None, is_enabled };
    let change = parse(&mut input)?;

    let guard = Arc::clone(&request.guard);
    let (call, id) = match &change {
        Change::Enable { hash, .. } => {
            let actor = Some(guard.actor(&operator(&guard, head, *hash).await?));
            (Call { actor, ..call }, Some(hash.id()))
        }
        Change::CreateToken { hash, .. } => {
            (signed(&guard, call, Need::KnownAdmin)?, Some(hash.id()))
        }
        _ => (signed(&guard, call, Need::KnownAdmin)?, None),
    };
    change.check().map_err(HttpError::bad_request)?;

    let timeout = call.timeout;
    let has_new_secret = input.secret.is_some();
    let service = Arc::clone(&guard.state.service);
    let changed = async move {
        service.change_auth(call, change).await.map_err(|failure| match failure {
            RequestError::IdReused if has_new_secret => secret_lost(),
            failure => HttpError::from_service(&failure, true),
        })
    };
    let changed = request.execute(timeout, Access::Write, changed).await?;
    Ok(Reply::json(&ChangeResponse { changed, id, token: input.secret }).private())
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
    HttpError::new(StatusCode::CONFLICT, ErrorCode::SecretLost, text).unknown()
}

/// Authorizes the call. It fails while auth is disabled on this node.
fn signed(guard: &Guard, call: Call, need: Need) -> Result<Call, HttpError> {
    let signed = Some(guard.authorize(call, need)?).filter(|call| call.actor.is_some());
    signed.ok_or_else(|| HttpError::from_service(&RequestError::AuthDisabled, false))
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
            Ok(Some(caller)) if caller.is_known() => principal::forbidden(why.to_owned()),
            Err(wrong) if wrong.code == ErrorCode::UnknownToken => {
                guard.state.auth_throttle.slow_down(guard.identity.credentials.address, wrong).await
            }
            _ => HttpError::new(StatusCode::UNAUTHORIZED, ErrorCode::Unauthenticated, why),
        });
    };
    let state = Arc::clone(&guard.state);
    let node = &guard.state.options.node;
    let spend = move || {
        state.admin_code.as_ref().is_some_and(|admin_code| admin_code.spend(code.as_bytes(), token))
    };
    if spawn_blocking(spend).await.unwrap_or(false) {
        return Ok("operator:code".to_owned());
    }
    let text = format!("this is not the one-time code of {node}; read its file admin-code again");
    let wrong = HttpError::new(StatusCode::UNAUTHORIZED, ErrorCode::WrongCode, text);
    Err(guard.state.auth_throttle.slow_down(guard.identity.credentials.address, wrong).await)
}

fn named_role(name: &str, role: &Role) -> NamedRole {
    NamedRole(named(name, role.into()))
}

fn named<T>(name: &str, entry: T) -> Named<T> {
    Named { name: name.to_owned(), it: entry }
}

fn decoded(name: &str) -> Result<String, HttpError> {
    query::segment(name, "the name")
}
