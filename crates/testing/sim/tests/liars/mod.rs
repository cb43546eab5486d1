//! Checks that each liar tells its lie, deterministically and a bounded number of times, and that
//! the lie has the result described in the liar's module comment.

mod kit;
mod peers;
mod stores;
mod whole;
