//! Stores, encrypts, lists and prunes backups in a directory or in S3.
