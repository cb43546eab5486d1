// Package callback answers the questions of a node's policy callback.
package callback

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	maxBody = 1 << 20 // The calls of a batch alone can take 96 KiB in hexadecimal.
	maxAge  = 5 * time.Minute
)

// Request is the request that the node asks about. Never rely on its unverified memo.
type Request struct {
	ClusterID      string   `json:"cluster_id"`
	TxID           string   `json:"tx_id"`
	Digest         string   `json:"digest"`
	Value          string   `json:"value"`
	Description    string   `json:"description"`
	Payee          string   `json:"payee"`
	PayeeName      string   `json:"payee_name"`
	Asset          string   `json:"asset"`
	Token          string   `json:"token"`
	Amount         string   `json:"amount"`
	UnverifiedMemo string   `json:"unverified_memo"`
	RequestedBy    string   `json:"requested_by"`
	Warnings       []string `json:"warnings"`
	Signals        []string `json:"signals"`
	// Calls are empty unless the request is a batch. The node asks about a batch only if the
	// callback's table in the policy has batches = true.
	Calls []Call `json:"calls"`
	// ChainMemo is sent with the payment. Compare it too: an exchange credits the account it names.
	ChainMemo string `json:"chain_memo"`
	// DecisiveWarnings are the warnings that could change a decision. Older nodes send none.
	DecisiveWarnings []string `json:"decisive_warnings"`
}

// Call is one call of a batch. Its payee, asset and amount are empty unless it is a plain payment.
type Call struct {
	Description string `json:"description"`
	To          string `json:"to"`
	Wei         string `json:"wei"`
	Data        string `json:"data"`
	Payee       string `json:"payee"`
	PayeeName   string `json:"payee_name"`
	Asset       string `json:"asset"`
	Token       string `json:"token"`
	Amount      string `json:"amount"`
}

// Decision says what the node does with a request.
type Decision string

// Hold leaves the request to a person, and Later makes the node ask again.
const (
	Approve Decision = "approve"
	Decline Decision = "decline"
	Hold    Decision = "hold"
	Later   Decision = "later"
)

// Answer is your service's answer. Use [Later] if the service cannot decide now.
type Answer struct {
	Decision          Decision `json:"decision"`
	Reason            string   `json:"reason,omitempty"`
	RetryAfterSeconds uint     `json:"retry_after_seconds,omitempty"`
}

// NewHandler returns a handler that passes only fresh, correctly signed questions to decide, and
// signs the answers. The secret is the text in the policy's secret_path.
func NewHandler(secret string, decide func(context.Context, Request) Answer) (http.Handler, error) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(strings.Trim(secret, "\ufeff \t\r\n"), "whsec_"))
	if err != nil || len(key) == 0 {
		return nil, errors.New("callback: the secret must be whsec_ followed by base64")
	}
	return handler{key, decide}, nil
}

type handler struct {
	key    []byte
	decide func(context.Context, Request) Answer
}

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil || !h.isAuthentic(r.Header, body) {
		http.Error(w, "the question has no valid signature, or is too old", http.StatusUnauthorized)
		return
	}
	var question struct {
		Type string
		Data Request
	}
	if json.Unmarshal(body, &question) != nil || question.Type != "request.review" {
		http.Error(w, "the body is not a request.review", http.StatusBadRequest)
		return
	}
	reply, err := json.Marshal(struct {
		Answer
		Digest string `json:"digest"`
	}{h.decide(r.Context(), question.Data), question.Data.Digest})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Webhook-Signature", h.sign(r.Header, reply))
	w.Write(reply) // The node asks again if this fails.
}

func (h handler) isAuthentic(header http.Header, body []byte) bool {
	seconds, err := strconv.ParseInt(header.Get("Webhook-Timestamp"), 10, 64)
	return err == nil && time.Since(time.Unix(seconds, 0)).Abs() <= maxAge &&
		hmac.Equal([]byte(header.Get("Webhook-Signature")), []byte(h.sign(header, body)))
}

// sign uses the question's id and timestamp, so that an answer is valid for that question only.
func (h handler) sign(question http.Header, body []byte) string {
	mac := hmac.New(sha256.New, h.key)
	fmt.Fprintf(mac, "%s.%s.%s", question.Get("Webhook-Id"), question.Get("Webhook-Timestamp"), body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
