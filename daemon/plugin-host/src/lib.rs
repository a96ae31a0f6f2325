//! Plugins in a child process: the protocol, both of its ends, and the supervision of the child.
