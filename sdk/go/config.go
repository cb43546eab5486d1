package quorate

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/quorate/quorate/sdk/go/internal/ids"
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
	// ClusterID is optional, and has 64 hexadecimal digits. Every call names this id, so that a node
	// of another cluster refuses the call.
	ClusterID string `toml:"cluster_id"`
}

// ConfigFromEnv uses QUORATE_ENDPOINT, or else QUORATE_CONTEXT, or else the current context, as
// the command line does. QUORATE_ACCOUNT chooses an account of the context. With QUORATE_ENDPOINT,
// the cluster id is that of the named context, or else QUORATE_CLUSTER_ID.
func ConfigFromEnv() (Config, error) {
	name, account := os.Getenv("QUORATE_CONTEXT"), os.Getenv("QUORATE_ACCOUNT")
	if os.Getenv("QUORATE_ENDPOINT") == "" {
		return ConfigFromAccount(name, account, "")
	}
	var config Config
	if name != "" {
		var err error
		if config, err = ConfigFromAccount(name, account, ""); err != nil {
			return Config{}, err
		}
	} else if account != "" {
		return Config{}, fmt.Errorf("%w: QUORATE_ACCOUNT with QUORATE_ENDPOINT also needs QUORATE_CONTEXT", ErrConfig)
	}
	config.ClusterID = cmp.Or(config.ClusterID, os.Getenv("QUORATE_CLUSTER_ID"))
	for _, field := range config.fields() {
		variable := "QUORATE_" + strings.ToUpper(field.name)
		if *field.value = cmp.Or(os.Getenv(variable), *field.value); *field.value == "" {
			return Config{}, fmt.Errorf("%w: QUORATE_ENDPOINT also needs %s", ErrConfig, variable)
		}
	}
	return config.checked()
}

// ConfigFromContext reads the first account of a context. An empty name means the current context,
// and an empty path means the command line's contexts file.
func ConfigFromContext(name, path string) (Config, error) {
	return ConfigFromAccount(name, "", path)
}

// ConfigFromAccount is like [ConfigFromContext], but reads this account of the context. An empty
// account means the first account.
func ConfigFromAccount(name, account, path string) (Config, error) {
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
		Contexts map[string]struct {
			Config
			Account  string
			Accounts map[string]Config
		}
	}
	if err := toml.Unmarshal(text, &file); err != nil {
		return Config{}, fmt.Errorf("%w: %s: %w", ErrConfig, path, err)
	}
	if name = cmp.Or(name, file.Current); name == "" {
		return Config{}, fmt.Errorf("%w: %s has no current context", ErrConfig, path)
	}
	context, ok := file.Contexts[name]
	if !ok {
		return Config{}, fmt.Errorf("%w: %s has no context named %q", ErrConfig, path, name)
	}
	config := context.Config
	if account != "" && account != context.Account {
		other, ok := context.Accounts[account]
		if !ok {
			names := append(strings.Fields(context.Account), slices.Sorted(maps.Keys(context.Accounts))...)
			return Config{}, fmt.Errorf("%w: the context %q has no account named %q (its accounts: %s)",
				ErrConfig, name, account, cmp.Or(strings.Join(names, ", "), "none is named"))
		}
		config.Endpoint, config.ClusterID = other.Endpoint, other.ClusterID
	}
	for _, field := range config.fields() {
		if *field.value == "" {
			return Config{}, fmt.Errorf("%w: the context %q has no %s", ErrConfig, name, field.name)
		}
	}
	return config.checked()
}

// checked returns the config with its cluster id in the form that a call sends.
func (c Config) checked() (Config, error) {
	if c.ClusterID == "" {
		return c, nil
	}
	id, err := ids.ParseClusterID(c.ClusterID)
	if err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	c.ClusterID = fmt.Sprintf("%x", id)
	return c, nil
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
