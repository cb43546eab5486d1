// Package elasticsearch declares the names that Jaeger needs to compile without the real client.
package elasticsearch

import (
	"errors"
	"net/http"

	"github.com/elastic/go-elasticsearch/v9/esapi"
)

type Config struct {
	Addresses                                 []string
	Username, Password                        string
	DiscoverNodesOnStart, CompressRequestBody bool
	Header                                    http.Header
	Transport                                 http.RoundTripper
}

type Client struct{ Indices *esapi.Indices }

func NewClient(Config) (*Client, error) {
	return nil, errors.New("this Jaeger was built for tests, without Elasticsearch")
}
