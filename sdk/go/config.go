package quorate

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrConfig is wrapped by every error about a setting or a file.
var ErrConfig = errors.New("quorate: invalid configuration")

// Config says how to reach one node.
type Config struct {
	// Endpoint is host:port. Several addresses, separated by commas, are tried in turn.
	Endpoint string `toml:"endpoint"`
	// CACert is the file with the cluster CA's certificate.
	CACert string `toml:"cacert"`
	// Cert is the file with the client's TLS certificate.
	Cert string `toml:"cert"`
	// Key is the file with that certificate's private key.
	Key string `toml:"key"`
}

// ConfigFromEnv uses QUORATE_ENDPOINT, or else QUORATE_CONTEXT, or else the current context, as
// the command line does.
func ConfigFromEnv() (Config, error) {
	name := os.Getenv("QUORATE_CONTEXT")
	if os.Getenv("QUORATE_ENDPOINT") == "" {
		return ConfigFromContext(name, "")
	}
	var config Config
	if name != "" {
		var err error
		if config, err = ConfigFromContext(name, ""); err != nil {
			return Config{}, err
		}
	}
	for _, field := range config.fields() {
		variable := "QUORATE_" + strings.ToUpper(field.name)
		if *field.value = cmp.Or(os.Getenv(variable), *field.value); *field.value == "" {
			return Config{}, fmt.Errorf("%w: QUORATE_ENDPOINT also needs %s", ErrConfig, variable)
		}
	}
	return config, nil
}

// ConfigFromContext reads a context. An empty name means the current context, and an empty path
// means the command line's contexts file.
func ConfigFromContext(name, path string) (Config, error) {
	if path = cmp.Or(path, os.Getenv("QUORATE_CONFIG")); path == "" {
		base := os.Getenv("XDG_CONFIG_HOME")
		home, err := os.UserHomeDir()
		if base == "" && err != nil {
			return Config{}, fmt.Errorf("%w: set QUORATE_CONFIG, because %w", ErrConfig, err)
		}
		path = filepath.Join(cmp.Or(base, filepath.Join(home, ".config")), "quorate", "contexts.toml")
	}
	text, err := readText(path)
	if err != nil {
		return Config{}, err
	}
	var file struct {
		Current  string
		Contexts map[string]Config
	}
	if err := toml.Unmarshal(text, &file); err != nil {
		return Config{}, fmt.Errorf("%w: %s: %w", ErrConfig, path, err)
	}
	if name = cmp.Or(name, file.Current); name == "" {
		return Config{}, fmt.Errorf("%w: %s has no current context", ErrConfig, path)
	}
	config, ok := file.Contexts[name]
	if !ok {
		return Config{}, fmt.Errorf("%w: %s has no context named %q", ErrConfig, path, name)
	}
	for _, field := range config.fields() {
		if *field.value == "" {
			return Config{}, fmt.Errorf("%w: the context %q has no %s", ErrConfig, name, field.name)
		}
	}
	return config, nil
}

type field struct {
	name  string
	value *string
}

func (c *Config) fields() []field {
	return []field{{"endpoint", &c.Endpoint}, {"cacert", &c.CACert}, {"cert", &c.Cert}, {"key", &c.Key}}
}

func (c *Config) tls() (*tls.Config, error) {
	ca, caErr := readText(c.CACert)
	cert, certErr := readText(c.Cert)
	key, keyErr := readText(c.Key)
	if err := errors.Join(caErr, certErr, keyErr); err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%w: %s has no certificate in PEM format", ErrConfig, c.CACert)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%w: %s and %s: %w", ErrConfig, c.Cert, c.Key, err)
	}
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}, nil
}

// readText reads UTF-8, or the UTF-16 that Windows PowerShell writes.
func readText(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err == nil {
		data, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return data, nil
}
