//! Serves a connection as a node does, with responses from a handler that the test provides.

use std::convert::Infallible;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use server::relayed;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tonic::body::Body;
use tower::ServiceExt;

/// Passes every request on the connection to the handler, both direct requests and those on the
/// gateway's stream.
pub async fn serve<F, A>(stream: TlsStream<TcpStream>, handler: F)
where
    F: Fn(Request<Bytes>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    serve_as(true, stream, handler).await;
}

/// Like [`serve`]. If `trusts_proxy` is false, rejects the gateway's stream, as a node without
/// `https.client_ca` does.
pub async fn serve_as<F, A>(trusts_proxy: bool, stream: TlsStream<TcpStream>, handler: F)
where
    F: Fn(Request<Bytes>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    let relayed = relayed::service(handler.clone());
    let service = service_fn(move |request: Request<Incoming>| {
        let (handler, relayed) = (handler.clone(), relayed.clone());
        async move {
            if request.uri().path() == relayed::PATH {
                if trusts_proxy {
                    return relayed.oneshot(request).await;
                }
                let mut rejection = Response::new(Body::empty());
                *rejection.status_mut() = StatusCode::NOT_FOUND;
                return Ok(rejection);
            }
            let (head, body) = request.into_parts();
            let body = body.collect().await.unwrap_or_default().to_bytes();
            let response = handler(Request::from_parts(head, body)).await;
            Ok::<_, Infallible>(response.map(Body::new))
        }
    });
    let http = auto::Builder::new(TokioExecutor::new());
    let _closed = http.serve_connection(TokioIo::new(stream), service).await;
}
