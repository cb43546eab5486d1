package proof

import (
	"cmp"
	"regexp"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

var (
	symbolForm  = regexp.MustCompile(`^[A-Z]{1,8}$`)
	balanceForm = regexp.MustCompile(`^(0|[1-9][0-9]{0,35})$`)
)

// A ledger settles on the development ledger, or without a chain.
type ledger struct{ rules *rules }

func readLedger(r, _ *rules) (settlement, error) {
	chain := r.Chain
	var least, most uint32
	if chain.Kind == pb.ChainKind_CHAIN_KIND_LEDGER {
		least, most = 1, 1000
	}
	return ledger{r}, cmp.Or(
		checkAssets(chain),
		within("confirmations", chain.Confirmations, least, most),
		check(chain.Encoding == pb.PayloadEncoding_PAYLOAD_ENCODING_QUORATE_V1, "the encoding is not valid"),
		check(chain.CallGas == 0 && chain.Function == "", "the chain has settings of Ethereum"),
		within("the length of chain_id", len(chain.ChainId), 1, 64),
		within("the length of account", len(chain.Account), 1, 128),
		within("the length of destination", len(chain.Destination), 0, 128),
	)
}

func (ledger) checkValue(*pb.Choice) error { return nil }

func (l ledger) payload(txID string, value *pb.Choice, calls []byte) ([]byte, error) {
	payload, err := l.rules.encodePayload(txID, l.rules.Chain.Destination, value)
	return payload, cmp.Or(err, checkNoCalls(calls))
}

func (ledger) approval(*pb.Reservation) []byte { return nil }

func (ledger) allowsChange(_ []byte, reservation *pb.Reservation) bool { return reservation == nil }

func (ledger) handover() []byte { return nil }

func checkAssets(chain *pb.ChainTarget) error {
	assets, seen := chain.GetLedgerAssets(), map[string]bool{}
	err := within("the number of assets", len(assets), 0, 16)
	for _, asset := range assets {
		err = cmp.Or(
			err,
			check(!seen[asset.Symbol], "an asset is named twice"),
			check(symbolForm.MatchString(asset.Symbol), "an asset's symbol is not valid"),
			check(balanceForm.MatchString(asset.Balance), "a balance is not valid"),
			within("decimals", asset.Decimals, 0, 18),
		)
		seen[asset.Symbol] = true
	}
	return err
}
