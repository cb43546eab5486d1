package callback

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestTheLargestBatchIsAnswered(t *testing.T) {
	var calls []Call
	service := handler{[]byte("key"), func(_ context.Context, r Request) Answer {
		calls = r.Calls
		return Answer{Decision: Hold}
	}}
	data := "0x" + strings.Repeat("ab", 48<<10)
	body := fmt.Sprintf(`{"type": "request.review", "data": {"calls": [{"data": %q}]}}`, data)
	request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	request.Header.Set("Webhook-Timestamp", fmt.Sprint(time.Now().Unix()))
	request.Header.Set("Webhook-Signature", service.sign(request.Header, []byte(body)))
	service.ServeHTTP(httptest.NewRecorder(), request)
	if len(calls) != 1 || calls[0].Data != data {
		t.Errorf("the service did not get the call, but %d calls", len(calls))
	}
}

func TestChainMemoAndDecisiveWarningsAreOptional(t *testing.T) {
	for data, want := range map[string]Request{
		`{}`: {},
		`{"chain_memo": "104729", "decisive_warnings": ["SIMILAR_ID"]}`: {
			ChainMemo: "104729", DecisiveWarnings: []string{"SIMILAR_ID"},
		},
	} {
		var got Request
		if err := json.Unmarshal([]byte(data), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v and the error %v", data, got, err)
		}
	}
}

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
