/* BearSSL as a device uses it. Usage: bearssl REQUEST_FILE ANSWER_BYTES RECORD_BYTES CERTIFICATE_DER
 *
 * It speaks TLS over standard input and output, with buffers for records of RECORD_BYTES, and knows only the kind of key
 * that the certificate has. It sends the request and writes the answer to standard error. */

#include <bearssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static unsigned char in[BR_SSL_BUFSIZE_INPUT], out[BR_SSL_BUFSIZE_OUTPUT], bytes[1 << 16];

static int receive(void *unused, unsigned char *data, size_t length) {
  ssize_t done = read(0, data, length);
  return done > 0 ? done : -1;
}

static int transmit(void *unused, const unsigned char *data, size_t length) { return write(1, data, length); }

static size_t load(const char *path) { return fread(bytes, 1, sizeof bytes, fopen(path, "rb")); }

int main(int argc, char **argv) {
  br_ssl_client_context client;
  br_x509_minimal_context unused;
  br_x509_decoder_context certificate;
  br_x509_knownkey_context known;
  br_sslio_context io;
  size_t answer = atoi(argv[2]), record = atoi(argv[3]);

  br_x509_decoder_init(&certificate, NULL, NULL);
  br_x509_decoder_push(&certificate, bytes, load(argv[4]));
  br_x509_pkey *key = br_x509_decoder_get_pkey(&certificate);
  br_ssl_client_init_full(&client, &unused, NULL, 0);
  if (key->key_type == BR_KEYTYPE_RSA) {
    const uint16_t suite = BR_TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256;
    br_ssl_engine_set_suites(&client.eng, &suite, 1);
    br_x509_knownkey_init_rsa(&known, &key->key.rsa, BR_KEYTYPE_SIGN);
  } else {
    br_x509_knownkey_init_ec(&known, &key->key.ec, BR_KEYTYPE_SIGN);
  }
  br_ssl_engine_set_x509(&client.eng, &known.vtable);
  br_ssl_engine_set_buffers_bidi(&client.eng, in, record + sizeof in - 16384, out, record + sizeof out - 16384);
  br_ssl_client_reset(&client, "localhost", 0);
  br_sslio_init(&io, &client.eng, receive, NULL, transmit, NULL);
  if (br_sslio_write_all(&io, bytes, load(argv[1])) || br_sslio_flush(&io) || br_sslio_read_all(&io, bytes, answer)) {
    fprintf(stderr, "error %d", br_ssl_engine_last_error(&client.eng));
    return 1;
  }
  fwrite(bytes, 1, answer, stderr);
  return 0;
}
