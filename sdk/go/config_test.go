package quorate

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

const contexts = `current = "a"
contexts.a = { endpoint = "a:1", cacert = "ca", cert = "crt", key = "é" }
contexts.b = { endpoint = "b:1" }
`

func TestConfigFromEnv(t *testing.T) {
	utf8, utf16 := unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	for name, test := range map[string]struct {
		encoding          encoding.Encoding
		endpoint, context string
		want              Config
		cause             string
	}{
		"UTF-8 with a BOM":   {encoding: utf8, want: Config{"a:1", "ca", "crt", "é"}},
		"UTF-16":             {encoding: utf16, want: Config{"a:1", "ca", "crt", "é"}},
		"overridden context": {encoding: utf8, endpoint: "c:1", context: "a", want: Config{"c:1", "ca", "crt", "own"}},
		"missing variable":   {encoding: utf8, endpoint: "c:1", cause: "QUORATE_CACERT"},
		"missing field":      {encoding: utf8, context: "b", cause: "no cacert"},
		"missing context":    {encoding: utf8, context: "c", cause: `no context named "c"`},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "contexts.toml")
			text, err := test.encoding.NewEncoder().String(strings.ReplaceAll(contexts, "\n", "\r\n"))
			if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
			for name, value := range map[string]string{
				"CONFIG": path, "ENDPOINT": test.endpoint, "CONTEXT": test.context, "CACERT": "", "CERT": "", "KEY": "own",
			} {
				t.Setenv("QUORATE_"+name, value)
			}
			got, err := ConfigFromEnv()
			if got != test.want {
				t.Errorf("got %v, %v; want %v", got, err, test.want)
			}
			if test.cause != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), test.cause)) {
				t.Errorf("got the error %v, want %q", err, test.cause)
			}
		})
	}
}
