//! Accepts connections and enforces their limits. One thread does all network I/O; a second one builds replies, which may block on
//! the daemon. Each connection carries one request.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use nix::errno::Errno;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Mutex;
use tokio::task::{self, JoinError, JoinHandle};
use tokio::{runtime, time};

use super::access::{AccessPolicy, TcpEndpoints};
use super::listener::Listener;
use super::routes::WebApp;

/// At this many open connections, a new one replaces the oldest.
const CONNECTIONS_MAX: usize = 1_200;

/// The time that a client has to send its request and read the response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Limits on a request's head. Browsers send about 20 headers in 2 kB, plus the cookies of every site on this host
/// and its domain, at up to 4 KiB each.
const REQUEST_HEAD_BYTES_MAX: usize = 32 << 10;
const HEADERS_MAX: usize = 64;

/// An agent check sends one host name and a newline.
const HAPROXY_REQUEST_BYTES_MAX: u64 = 256;

/// Prevents a busy loop when `accept` keeps failing.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(20);

/// Serves HTTP, and HAProxy agent checks if they have a listener, until the process ends.
pub(crate) fn run(
    http: Listener,
    haproxy_agent_listener: Option<Listener>,
    access: AccessPolicy,
    web_app: WebApp,
) -> io::Result<!> {
    let server = Arc::new(Server { access, web_app: Arc::new(Mutex::new(web_app)), connections: Mutex::default() });
    runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build()?.block_on(async {
        if let Some(haproxy_agent_listener) = haproxy_agent_listener {
            task::spawn(
                Arc::clone(&server).listen(Acceptor::new(haproxy_agent_listener)?, Protocol::HaproxyAgentCheck),
            );
        }
        server.listen(Acceptor::new(http)?, Protocol::Http).await
    })
}

#[derive(Clone, Copy)]
enum Protocol {
    Http,
    HaproxyAgentCheck,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

struct Connection {
    stream: Box<dyn Stream>,
    /// `None` on a Unix socket.
    endpoints: Option<TcpEndpoints>,
}

/// A [`Listener`] that is registered with the runtime.
enum Acceptor {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Acceptor {
    fn new(listener: Listener) -> io::Result<Self> {
        match listener {
            Listener::Tcp(listener) => TcpListener::from_std(listener).map(Self::Tcp),
            Listener::Unix(listener) => UnixListener::from_std(listener).map(Self::Unix),
        }
    }

    async fn accept(&self) -> io::Result<Connection> {
        Ok(match self {
            Self::Tcp(listener) => {
                let (stream, client) = listener.accept().await?;
                let endpoints = TcpEndpoints { client, server: stream.local_addr()? };
                Connection { stream: Box::new(stream), endpoints: Some(endpoints) }
            }
            Self::Unix(listener) => Connection { stream: Box::new(listener.accept().await?.0), endpoints: None },
        })
    }
}

struct Server {
    access: AccessPolicy,
    web_app: Arc<Mutex<WebApp>>,
    /// Oldest first.
    connections: Mutex<VecDeque<JoinHandle<()>>>,
}

impl Server {
    async fn listen(self: Arc<Self>, acceptor: Acceptor, protocol: Protocol) -> ! {
        loop {
            let accepted = acceptor.accept().await;
            let mut connections = self.connections.lock().await;
            connections.retain(|task| !task.is_finished());

            let is_at_connection_limit = match accepted {
                Ok(connection) => {
                    connections.push_back(task::spawn(Arc::clone(&self).serve(connection, protocol)));
                    connections.len() > CONNECTIONS_MAX
                }
                // The usual limit of 1,024 open files is reached before CONNECTIONS_MAX.
                Err(error) if error.raw_os_error() == Some(Errno::EMFILE as i32) && !connections.is_empty() => true,
                Err(_) => {
                    time::sleep(ACCEPT_BACKOFF).await;
                    false
                }
            };

            if is_at_connection_limit && let Some(oldest) = connections.pop_front() {
                oldest.abort();
                let _ = oldest.await;
            }
        }
    }

    /// Errors and timeouts concern one client only, and just close its connection.
    async fn serve(self: Arc<Self>, connection: Connection, protocol: Protocol) {
        let _ = match protocol {
            Protocol::Http => time::timeout(CONNECTION_TIMEOUT, self.serve_http(connection)).await,
            Protocol::HaproxyAgentCheck => {
                time::timeout(CONNECTION_TIMEOUT, self.serve_haproxy_agent_check(connection)).await
            }
        };
    }

    async fn serve_http(self: Arc<Self>, connection: Connection) -> io::Result<()> {
        let Connection { stream, endpoints } = connection;
        let client = endpoints.map(TcpEndpoints::client_address);
        let service = service_fn(move |request: Request<Incoming>| {
            let server = Arc::clone(&self);
            let request = request.into_parts().0;
            async move {
                match server.access.check_request_allowed(&request, client) {
                    Ok(()) => {
                        server
                            .with_web_app(move |web_app| {
                                web_app.reply(&request, endpoints).into_response(&request.headers)
                            })
                            .await
                    }
                    Err(refusal) => Ok(refusal.into_response(&request.headers)),
                }
            }
        });

        let mut builder = http1::Builder::new();
        builder.keep_alive(false).half_close(true).title_case_headers(true);
        builder.max_buf_size(REQUEST_HEAD_BYTES_MAX).max_headers(HEADERS_MAX);
        builder.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
    }

    async fn serve_haproxy_agent_check(self: Arc<Self>, mut connection: Connection) -> io::Result<()> {
        if !self.access.allows_client(connection.endpoints.map(TcpEndpoints::client_address)) {
            return Ok(());
        }

        let mut line = String::new();
        BufReader::new((&mut connection.stream).take(HAPROXY_REQUEST_BYTES_MAX)).read_line(&mut line).await?;
        let reply = self
            .with_web_app(move |web_app| web_app.haproxy_agent_reply_for_host(line.strip_suffix('\n')?.trim()))
            .await?;
        connection.stream.write_all(reply.unwrap_or_default().as_bytes()).await
    }

    /// Runs `work` on the blocking thread. The lock is taken first, so a connection that times out leaves no work queued.
    async fn with_web_app<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut WebApp) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let mut web_app = Arc::clone(&self.web_app).lock_owned().await;
        task::spawn_blocking(move || work(&mut web_app)).await
    }
}
