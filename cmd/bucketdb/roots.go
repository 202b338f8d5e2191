package main

// Mozilla's root certificates, for machines that have none, such as the image. They verify webhook
// receivers, the source of an import and trace collectors. The system's roots, or those of
// SSL_CERT_FILE and SSL_CERT_DIR, are used instead wherever there are any.
import _ "golang.org/x/crypto/x509roots/fallback"
