/* mbedTLS as a device uses it. Usage: mbedtls REQUEST_FILE ANSWER_BYTES RECORD_BYTES
 *
 * It speaks TLS over standard input and output, and asks for records of RECORD_BYTES if that is 4096 or less. It sends the
 * request and writes the answer to standard error. */

#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

static unsigned char bytes[1 << 16];

static int draw(void *unused, unsigned char *data, size_t length) { return getrandom(data, length, 0) != length; }

static int receive(void *unused, unsigned char *data, size_t length) { return read(0, data, length); }

static int transmit(void *unused, const unsigned char *data, size_t length) { return write(1, data, length); }

int main(int argc, char **argv) {
  mbedtls_ssl_config config;
  mbedtls_ssl_context tls;
  size_t answer = atoi(argv[2]), record = atoi(argv[3]), got = 0;

  mbedtls_ssl_config_init(&config);
  mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT);
  mbedtls_ssl_conf_authmode(&config, MBEDTLS_SSL_VERIFY_NONE);
  mbedtls_ssl_conf_rng(&config, draw, NULL);
  for (int code = MBEDTLS_SSL_MAX_FRAG_LEN_512; code <= MBEDTLS_SSL_MAX_FRAG_LEN_4096; code++) {
    if (record == 256 << code) mbedtls_ssl_conf_max_frag_len(&config, code);
  }
  mbedtls_ssl_init(&tls);
  mbedtls_ssl_setup(&tls, &config);
  mbedtls_ssl_set_hostname(&tls, "localhost");
  mbedtls_ssl_set_bio(&tls, NULL, transmit, receive, NULL);
  int done = mbedtls_ssl_write(&tls, bytes, fread(bytes, 1, sizeof bytes, fopen(argv[1], "rb")));
  while (done > 0 && got < answer) got += done = mbedtls_ssl_read(&tls, bytes + got, answer - got);
  if (done <= 0) {
    fprintf(stderr, "error -0x%x", -done);
    return 1;
  }
  fwrite(bytes, 1, answer, stderr);
  return 0;
}
