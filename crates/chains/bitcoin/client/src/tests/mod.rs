mod endpoints;
mod following;
mod rig;
