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

var idA, idB, idC = strings.Repeat("a", 64), strings.Repeat("b", 64), strings.Repeat("c", 64)

var contexts = `current = "a"
contexts.a = { endpoint = "a:1", cacert = "ca", cert = "crt", key = "é" }
contexts.b = { endpoint = "b:1" }
[contexts.m]
endpoint = "m:1"
cacert = "ca"
cert = "crt"
key = "key"
account = "main"
cluster_id = "` + idA + `"
accounts.base = { endpoint = "m:2", cluster_id = "` + idB + `" }
accounts.bare = { endpoint = "m:3" }
accounts.typo = { endpoint = "m:4", cluster_id = "12" }
`

func TestConfigFromEnv(t *testing.T) {
	utf8, utf16 := unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	for name, test := range map[string]struct {
		encoding          encoding.Encoding
		endpoint, context string
		account, id       string
		want              Config
		cause             string
	}{
		"UTF-8 with a BOM":   {encoding: utf8, want: Config{"a:1", "ca", "crt", "é", ""}},
		"UTF-16":             {encoding: utf16, want: Config{"a:1", "ca", "crt", "é", ""}},
		"overridden context": {encoding: utf8, endpoint: "c:1", context: "a", want: Config{"c:1", "ca", "crt", "own", ""}},
		"missing variable":   {encoding: utf8, endpoint: "c:1", cause: "QUORATE_CACERT"},
		"missing field":      {encoding: utf8, context: "b", cause: "no cacert"},
		"missing context":    {encoding: utf8, context: "c", cause: `no context named "c"`},
		"no account":         {encoding: utf8, context: "m", want: Config{"m:1", "ca", "crt", "key", idA}},
		"first account":      {encoding: utf8, context: "m", account: "main", want: Config{"m:1", "ca", "crt", "key", idA}},
		"added account":      {encoding: utf8, context: "m", account: "base", want: Config{"m:2", "ca", "crt", "key", idB}},
		"account without id": {encoding: utf8, context: "m", account: "bare", want: Config{"m:3", "ca", "crt", "key", ""}},
		"unknown account":    {encoding: utf8, context: "m", account: "x", cause: "main, bare, base, typo"},
		"no named accounts":  {encoding: utf8, account: "x", cause: "none is named"},
		"account alone":      {encoding: utf8, endpoint: "c:1", account: "base", cause: "QUORATE_CONTEXT"},
		"id of the context":  {encoding: utf8, endpoint: "c:1", context: "m", account: "base", id: idC, want: Config{"c:1", "ca", "crt", "own", idB}},
		"id of the variable": {encoding: utf8, endpoint: "c:1", context: "a", id: idC + "\n", want: Config{"c:1", "ca", "crt", "own", idC}},
		"invalid variable":   {encoding: utf8, endpoint: "c:1", context: "a", id: "12", cause: "64 hexadecimal"},
		"invalid id":         {encoding: utf8, context: "m", account: "typo", cause: "64 hexadecimal"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "contexts.toml")
			text, err := test.encoding.NewEncoder().String(strings.ReplaceAll(contexts, "\n", "\r\n"))
			if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
			for name, value := range map[string]string{
				"CONFIG": path, "ENDPOINT": test.endpoint, "CONTEXT": test.context, "CACERT": "", "CERT": "", "KEY": "own",
				"ACCOUNT": test.account, "CLUSTER_ID": test.id,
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
