package quorate

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// fileCredentials reads the TLS files for each connection. It keeps the last usable ones while the
// files are missing or half replaced.
type fileCredentials struct {
	credentials.TransportCredentials
	config Config
	usable atomic.Pointer[tls.Config]
}

func newFileCredentials(config Config) (*fileCredentials, error) {
	first, err := config.tls()
	if err != nil {
		return nil, err
	}
	files := &fileCredentials{TransportCredentials: credentials.NewTLS(first), config: config}
	files.usable.Store(first)
	return files, nil
}

func (f *fileCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	if current, err := f.config.tls(); err == nil {
		f.usable.Store(current)
	}
	return credentials.NewTLS(f.usable.Load()).ClientHandshake(ctx, authority, conn)
}

func (f *fileCredentials) Clone() credentials.TransportCredentials { return f }
