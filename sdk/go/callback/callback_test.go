package callback

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// In the cluster test, a real node asks and accepts the answer.
func TestOnlyAuthenticQuestionsAreAnswered(t *testing.T) {
	service := handler{[]byte("key"), func(context.Context, Request) Answer { return Answer{Decision: Hold} }}
	for _, test := range []struct {
		key, kind string
		age       int64
		want      int
	}{
		{"key", "request.review", 0, http.StatusOK},
		{"other", "request.review", 0, http.StatusUnauthorized},
		{"key", "request.review", 600, http.StatusUnauthorized},
		{"key", "ballot.failed", 0, http.StatusBadRequest},
	} {
		body := fmt.Sprintf(`{"type": %q}`, test.kind)
		request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
		request.Header.Set("Webhook-Timestamp", fmt.Sprint(time.Now().Unix()-test.age))
		request.Header.Set("Webhook-Signature", handler{key: []byte(test.key)}.sign(request.Header, []byte(body)))
		response := httptest.NewRecorder()
		service.ServeHTTP(response, request)
		if response.Code != test.want {
			t.Errorf("%+v: got the status %d", test, response.Code)
		}
	}
}
