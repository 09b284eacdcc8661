//! Cryptography and round rules of zipnet.
