package proof

import pb "github.com/quorate/quorate/sdk/go/quoratev1"

// Fact is what a valid proof proves: a [Decision], an [Abort], a [Misbehaviour] or an [Accusation].
// The Epoch of each names the rules under which the proof was signed.
type Fact interface{ fact() }

// Decision says that t trustees decided on a value. It does not say that the chain has executed it.
type Decision struct {
	Epoch uint64
	TxID  string
	Value *pb.Choice
	// Reservation is nil for a change of rules without a handover.
	Reservation *pb.Reservation
	Voters      []string
	// Calls are the calls of a batch, packed for MultiSendCallOnly. Any other value has none.
	Calls []byte
}

// Abort says that t trustees aborted a ballot, and gives the reason of each.
type Abort struct {
	Epoch   uint64
	TxID    string
	Reasons map[string]pb.AbortReason
}

// Misbehaviour says that a trustee voted twice, or voted against a value that has t votes.
type Misbehaviour struct {
	Epoch     uint64
	TxID      string
	NodeID    string
	Violation pb.ViolationType
}

// Accusation says that t trustees accuse another one.
type Accusation struct {
	Epoch    uint64
	NodeID   string
	Accusers []string
}

func (Decision) fact()     {}
func (Abort) fact()        {}
func (Misbehaviour) fact() {}
func (Accusation) fact()   {}
