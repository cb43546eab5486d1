package proof

import (
	"cmp"
	"crypto/sha256"
	"regexp"
	"slices"
	"strings"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// In Amino's encoding of a multisig key, these bytes come before t and before each member's key.
const aminoBeforeThreshold, aminoBeforeKey = "\x22\xc1\xf7\xe2\x08", "\x12\x26\xeb\x5a\xe9\x87\x21"

var (
	cosmosChainIDForm = regexp.MustCompile(`^[\w.-]{1,50}$`)
	cosmosPrefixForm  = regexp.MustCompile(`^[a-z0-9:@_-]{1,20}$`)
	cosmosSymbolForm  = regexp.MustCompile(`^[A-Za-z]{1,12}$`)
	cosmosAmountForm  = regexp.MustCompile(`^[1-9][0-9]{0,37}$`)
	cosmosMemoForm    = regexp.MustCompile(`^([!-~]([ -~]{0,254}[!-~])?)?$`)
	denomForm         = regexp.MustCompile(`^[A-Za-z][\w/:.-]{2,127}$`)
	ibcDenomForm      = regexp.MustCompile(`^ibc/[0-9A-F]{64}$`)
)

var cosmos = multisigChain{
	encoding:     pb.PayloadEncoding_PAYLOAD_ENCODING_COSMOS_PAYMENT,
	mostMembers:  7,
	derive:       deriveCosmos,
	follow:       followListed,
	checkPayment: checkCosmosPayment,
}

func deriveCosmos(r *rules) (string, error) {
	network, assets := cmp.Or(r.Chain.Cosmos, &pb.CosmosNetwork{}), r.Chain.HandoverAssets
	isInvalid := func(denom string) bool { return !denomForm.MatchString(denom) }
	if err := cmp.Or(
		check(2*int(r.Threshold) > len(r.Members), "the threshold must be more than half of the members"),
		check(cosmosChainIDForm.MatchString(r.Chain.ChainId), "chain_id is not valid"),
		check(cosmosPrefixForm.MatchString(network.Prefix), "the prefix is not valid"),
		check(cosmosSymbolForm.MatchString(network.Symbol), "the symbol is not valid"),
		within("decimals", network.Decimals, 0, 18),
		within("the number of assets", len(assets), 0, 32),
		check(!isInvalid(network.Denom) && !slices.ContainsFunc(assets, isInvalid), "a denomination is not valid"),
		check(len(assets) == 0 || slices.Contains(assets, network.Denom), "a handover must move the native asset"),
	); err != nil {
		return "", err
	}
	amino := append([]byte(aminoBeforeThreshold), byte(r.Threshold))
	for _, key := range r.chainKeys {
		amino = append(append(amino, aminoBeforeKey...), key...)
	}
	hash := sha256.Sum256(amino)
	return bech32(network.Prefix, bech32Data.EncodeToString(hash[:20]), bech32Constant), nil
}

func checkCosmosPayment(chain *pb.ChainTarget, value *pb.Choice) error {
	var payment pb.CosmosPayment
	if err := decode(value.GetData(), &payment); err != nil {
		return err
	}
	form := denomForm
	if strings.HasPrefix(payment.Denom, "ibc/") {
		form = ibcDenomForm
	}
	return cmp.Or(
		check(payment.ChainId == chain.ChainId, "the payment is for another network"),
		check(isBech32Account(chain.Cosmos.Prefix, payment.Payee), "the payee is not valid"),
		check(payment.Denom == chain.Cosmos.Denom || form.MatchString(payment.Denom), "the denomination is not valid"),
		check(cosmosAmountForm.MatchString(payment.Amount), "the amount is not valid"),
		check(cosmosMemoForm.MatchString(payment.Memo), "the memo is not valid"),
	)
}
