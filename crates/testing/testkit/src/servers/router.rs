//! Serves HTTP on a thread of its own, for tests that have no async runtime.

use axum::Router;
use tokio::sync::oneshot;

use super::ports::free_listener;

/// Serves on a free port until the returned sender is dropped.
pub(super) fn serve(router: Router) -> (u16, oneshot::Sender<()>) {
    let listener = free_listener();
    let port = listener.local_addr().expect("it is bound").port();
    listener.set_nonblocking(true).expect("a socket");
    let (stop, stopped) = oneshot::channel::<()>();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    std::thread::spawn(move || {
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
            tokio::select! {
                served = axum::serve(listener, router) => served.expect("it serves"),
                _ = stopped => {}
            }
        });
        // Whoever still waits for an answer gets none.
        runtime.shutdown_background();
    });
    (port, stop)
}
