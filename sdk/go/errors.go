package quorate

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Reason is the stable name of a failure. Match it with [errors.Is].
type Reason string

func (r Reason) Error() string { return string(r) }

// These are the common reasons. The last four come from this client and not from a node.
const (
	ErrFieldInvalid           Reason = "FIELD_INVALID"
	ErrMalformedRequest       Reason = "MALFORMED_REQUEST"
	ErrRequestTooLarge        Reason = "REQUEST_TOO_LARGE"
	ErrWrongCluster           Reason = "WRONG_CLUSTER"
	ErrWrongRules             Reason = "WRONG_RULES"
	ErrUnknownMember          Reason = "UNKNOWN_MEMBER"
	ErrBadSignature           Reason = "BAD_SIGNATURE"
	ErrClockOff               Reason = "CLOCK_OFF"
	ErrUnknownTransaction     Reason = "UNKNOWN_TRANSACTION"
	ErrSecondChoice           Reason = "SECOND_CHOICE"
	ErrBallotClosed           Reason = "BALLOT_CLOSED"
	ErrBallotExpired          Reason = "BALLOT_EXPIRED"
	ErrDeclined               Reason = "DECLINED"
	ErrNotRecorded            Reason = "NOT_RECORDED"
	ErrPolicyRefused          Reason = "POLICY_REFUSED"
	ErrPolicyUnusable         Reason = "POLICY_UNUSABLE"
	ErrWrongDecimals          Reason = "WRONG_DECIMALS"
	ErrPaused                 Reason = "PAUSED"
	ErrTooLate                Reason = "TOO_LATE"
	ErrClusterNotNamed        Reason = "CLUSTER_NOT_NAMED"
	ErrOtherAccount           Reason = "OTHER_ACCOUNT"
	ErrOtherTrustee           Reason = "OTHER_TRUSTEE"
	ErrBanned                 Reason = "BANNED"
	ErrNotAMember             Reason = "NOT_A_MEMBER"
	ErrWrongRole              Reason = "WRONG_ROLE"
	ErrOtherNodesClient       Reason = "OTHER_NODES_CLIENT"
	ErrRateLimited            Reason = "RATE_LIMITED"
	ErrClientQuota            Reason = "CLIENT_QUOTA"
	ErrTooManyWatches         Reason = "TOO_MANY_WATCHES"
	ErrTooManyUnstarted       Reason = "TOO_MANY_UNSTARTED"
	ErrCoordinatorUnavailable Reason = "COORDINATOR_UNAVAILABLE"
	ErrNoRoom                 Reason = "NO_ROOM"
	ErrNodeClockOff           Reason = "NODE_CLOCK_OFF"
	ErrDecimalsUnverified     Reason = "DECIMALS_UNVERIFIED"
	ErrStarting               Reason = "STARTING"
	ErrShuttingDown           Reason = "SHUTTING_DOWN"
	ErrQuarantine             Reason = "QUARANTINE"
	ErrSigningStopped         Reason = "SIGNING_STOPPED"
	ErrVoteKeyAway            Reason = "VOTE_KEY_AWAY"
	ErrVoteTooOld             Reason = "VOTE_TOO_OLD"
	ErrVoteNotDue             Reason = "VOTE_NOT_DUE"
	ErrOverloaded             Reason = "OVERLOADED"
	ErrTooFewTrustees         Reason = "TOO_FEW_TRUSTEES"
	ErrIDsUnchecked           Reason = "IDS_UNCHECKED"
	ErrDeadlineExceeded       Reason = "DEADLINE_EXCEEDED"
	ErrStoreTampering         Reason = "STORE_TAMPERING"
	ErrInternal               Reason = "INTERNAL"
	ErrNodeUnreachable        Reason = "NODE_UNREACHABLE"
	ErrTLSRefused             Reason = "TLS_REFUSED"
	ErrNoProof                Reason = "NO_PROOF"
	ErrNotEnded               Reason = "NOT_ENDED"
)

// Error says why a call failed.
type Error struct {
	Reason  Reason
	Message string
	// Retryable means that the call may have taken effect, or may succeed later. Repeating it is safe.
	Retryable bool
	// RetryAfter is how long the node asks the client to wait.
	RetryAfter time.Duration
	// Metadata has the node's details, such as the limit that was reached.
	Metadata map[string]string
	// Outcome says what will become of the id, after a refused decline, withdrawal or cancellation.
	Outcome *pb.PaymentOutcome
}

func (e *Error) Error() string { return fmt.Sprintf("quorate: %s: %s", e.Reason, e.Message) }

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Reason }

func fromStatus(s *status.Status) *Error {
	err := &Error{
		Message:   s.Message(),
		Retryable: s.Code() == codes.Unavailable || s.Code() == codes.DeadlineExceeded,
	}
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			err.Reason, err.Metadata = Reason(detail.GetReason()), detail.GetMetadata()
		case *errdetails.RetryInfo:
			err.Retryable, err.RetryAfter = true, detail.GetRetryDelay().AsDuration()
		}
	}
	if err.Reason != "" {
		return err
	}
	switch s.Code() {
	case codes.Unavailable, codes.Unknown, codes.Internal, codes.Canceled:
		// gRPC reports a broken connection with any of these codes.
		err.Reason, err.Retryable = ErrNodeUnreachable, true
		if strings.Contains(err.Message, "certificate") {
			err.Reason, err.Retryable = ErrTLSRefused, false
		}
	default:
		err.Reason = Reason(code.Code(s.Code()).String())
	}
	return err
}

func endedEarly() *Error {
	return &Error{Reason: ErrNodeUnreachable, Message: "the stream ended early", Retryable: true}
}
