// Package esapi declares the one call that Jaeger names.
package esapi

import (
	"io"
	"net/http"
)

type Indices struct {
	PutIndexTemplate func(name string, body io.Reader) (*http.Response, error)
}
