package proof

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

const (
	domainType = "EIP712Domain(uint256 chainId,address verifyingContract)"
	safeTxType = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas," +
		"uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)"
	markerLength       = 149
	markerGas          = 50_000
	handoverGasPerByte = 400
)

var (
	courier      = unhex("1b636a92dae1a1e6ec2017cda357222b73a12774")
	factory      = unhex("4e1dcf7ad4e460cfd30791ccc4f9c8a4f820ec67")
	fallback     = unhex("fd0732dc9e303f09fcef3a7388ad10a83459ec99")
	multiSend    = unhex("9641d764fc13c8b624c04430c7356c1c7c8102e2")
	creationHash = unhex("76733d705f71b79841c0ee960a0ca880f779cde7ef446c989e6d23efc0a4adfb")

	addressForm  = regexp.MustCompile(`^0x[0-9a-f]{40}$`)
	templateForm = regexp.MustCompile(`^[A-Za-z_$][\w$]*\((uint64|uint128|uint256|int256)\)$`)
)

// A safe derives what the owners of the paying account sign on Ethereum. Its few calls are laid
// out by hand, so that a verifier does not link go-ethereum.
type safe struct {
	chain   *pb.ChainTarget
	chainID uint64
	account []byte
	epoch   uint64
	// The owners in the order of the Safe's own list, and the payload that made them its owners.
	owners     [][]byte
	handedOver []byte
}

func readSafe(r, previous *rules) (settlement, error) {
	chain := r.Chain
	id, err := strconv.ParseUint(chain.ChainId, 10, 64)
	isCall := chain.Encoding == pb.PayloadEncoding_PAYLOAD_ENCODING_EVM_CALL &&
		chain.Destination == "" && chain.Function == ""
	isTemplate := chain.Encoding == pb.PayloadEncoding_PAYLOAD_ENCODING_EVM_TEMPLATE &&
		isAddress(chain.Destination) && templateForm.MatchString(chain.Function)
	var leastNonce, mostNonce uint64
	if chain.Adopted {
		leastNonce, mostNonce = 2, math.MaxUint32
	}
	if err := cmp.Or(
		check(err == nil && chain.ChainId[0] != '0', "the chain id is not valid"),
		check(addressForm.MatchString(chain.Account), "the account is not valid"),
		within("first_nonce", chain.FirstNonce, leastNonce, mostNonce),
		check(chain.Confirmations == 0, "the Safe has settings of a ledger"),
		check(isCall || isTemplate, "the encoding or its template is not valid"),
		within("call_gas", chain.CallGas, leastGas, mostGas),
	); err != nil {
		return nil, err
	}
	s := &safe{chain: chain, chainID: id, account: unhex(chain.Account[2:]), epoch: r.Epoch, owners: r.chainAddresses}
	if previous == nil {
		if chain.Adopted {
			return s, nil
		}
		return s, s.checkAccount(&r.RulesDocument, s.owners)
	}
	if chain.ChainId != previous.Chain.ChainId || chain.Account != previous.Chain.Account {
		return nil, errors.New("the chain or the account has changed")
	}
	// Only an adopted Safe has a first nonce, so this also keeps Adopted unchanged.
	if chain.FirstNonce != previous.Chain.FirstNonce {
		return nil, errors.New("the adoption has changed")
	}
	calls, owners := s.takeOver(previous.settlement.(*safe).owners, s.owners, r.Threshold)
	s.owners, s.handedOver = owners, append(s.handoverMarker(r.Epoch, r.digest), calls...)
	return s, nil
}

func (s *safe) handover() []byte { return s.handedOver }

func (s *safe) allowsChange(digest []byte, reservation *pb.Reservation) bool {
	return bytes.HasPrefix(reservation.GetPayload(), s.handoverMarker(s.epoch+1, digest))
}

// handoverMarker has another key on an adopted Safe, where an earlier cluster may have left its markers.
func (s *safe) handoverMarker(epoch uint64, digest []byte) []byte {
	if s.chain.Adopted {
		return marker(fmt.Sprintf("rules:%d from nonce %d", epoch, s.chain.FirstNonce), digest)
	}
	return marker(fmt.Sprint("rules:", epoch), digest)
}

func (s *safe) forbidden() [][]byte { return [][]byte{make([]byte, 20), courier, s.account} }

func (s *safe) checkValue(value *pb.Choice) error {
	_, err := s.call(value)
	return err
}

// call returns the call or the batch that a value stands for.
func (s *safe) call(value *pb.Choice) (*pb.EvmCall, error) {
	call := &pb.EvmCall{}
	if s.chain.Function != "" {
		if !isNumber(value) {
			return nil, errors.New("the value is not a number")
		}
		call.To, call.Data = unhex(s.chain.Destination[2:]), abi(s.chain.Function, number(value.GetNumber()))
	} else if err := decode(value.GetData(), call); err != nil {
		return nil, err
	}
	form := check(len(call.To) == 20 && call.Gas == 0, "the value is not a call")
	if len(call.CallsHash) > 0 {
		form = checkBatch(call)
	}
	return call, cmp.Or(
		form,
		check(!contains(s.forbidden(), call.To), "the payee is forbidden"),
		check(len(call.Amount) <= 16 && !bytes.HasPrefix(call.Amount, []byte{0}), "the amount is not valid"),
		check(call.Again == "" || (ids.IsTxID(call.Again) && !ids.IsRules(call.Again)), "again is not valid"),
	)
}

func (s *safe) payload(txID string, value *pb.Choice, calls []byte) ([]byte, error) {
	call, err := s.call(value)
	if err != nil {
		return nil, err
	}
	if len(call.CallsHash) == 0 {
		packed := pack(call.To, call.Amount, call.Data)
		return append(paymentMarker(txID, call, packed), packed...), checkNoCalls(calls)
	}
	if err := checkCalls(call, calls, s.forbidden()); err != nil {
		return nil, err
	}
	first := paymentMarker(txID, call, calls)
	return reserveBatch(first, call.Gas, multiSendHash(slices.Concat(first, calls))), nil
}

// takeOver returns the calls that change the owners, and the Safe's list of owners after them.
func (s *safe) takeOver(owners, wanted [][]byte, threshold uint32) (calls []byte, after [][]byte) {
	add := func(function string, args ...[]byte) {
		calls = append(calls, pack(s.account, nil, abi(function, args...))...)
	}
	list := [][]byte{number(1)} // This is the head of the Safe's linked list.
	for _, owner := range wanted {
		if !contains(owners, owner) {
			add("addOwnerWithThreshold(address,uint256)", owner, number(1))
			list = slices.Insert(list, 1, owner)
		}
	}
	for _, owner := range owners {
		if contains(wanted, owner) {
			list = append(list, owner)
		} else {
			add("removeOwner(address,address,uint256)", list[len(list)-1], owner, number(1))
		}
	}
	add("changeThreshold(uint256)", number(threshold))
	return calls, list[1:]
}

// approval returns the EIP-712 message that an owner signs for a reservation.
func (s *safe) approval(reservation *pb.Reservation) []byte {
	gas, payload := s.chain.CallGas, reservation.GetPayload()
	data := multiSendHash(payload)
	if batchGas, dataHash, ok := reservedBatch(payload); ok {
		gas, data = batchGas, dataHash
	} else if calls := payload[min(markerLength+1, len(payload)):]; bytes.HasPrefix(calls, s.account) {
		gas += handoverGasPerByte * uint64(len(calls))
	}
	gas = (gas*64+62)/63 + markerGas // A call gets only 63/64 of the gas (EIP-150).
	domain := words(hashText(domainType), number(s.chainID), s.account)
	safeTx := words(hashText(safeTxType), multiSend, nil, data, number(1), number(gas),
		nil, nil, nil, nil, number(reservation.GetNonce()))
	return slices.Concat([]byte{0x19, 0x01}, ids.Keccak(domain), ids.Keccak(safeTx))
}

// checkAccount requires the CREATE2 address of the Safe that has these owners and no hidden ones.
func (s *safe) checkAccount(genesis *pb.RulesDocument, owners [][]byte) error {
	unnamed := proto.CloneOf(genesis)
	unnamed.Chain.Account = ""
	encoded, err := proto.Marshal(unnamed)
	if err != nil {
		return err
	}
	ownersAt, dataAt := 8*32, (9+len(owners))*32
	head := abi("setup(address[],uint256,address,bytes,address,address,uint256,address)",
		number(ownersAt), number(genesis.Threshold), nil, number(dataAt), fallback, nil, nil, nil)
	setup := ids.Keccak(head, number(len(owners)), words(owners...), number(0))
	derived := ids.Keccak([]byte{0xff}, factory, ids.Keccak(setup, ids.Keccak(encoded)), creationHash)[12:]
	return check(bytes.Equal(derived, s.account), "the account is not derived from the genesis")
}

// marker returns the call that stores a payment marker, with which every payload begins.
func marker(name string, digest []byte) []byte {
	return pack(courier, nil, slices.Concat(hashText(name), digest[:24], make([]byte, 8)))
}

func paymentMarker(txID string, call *pb.EvmCall, packed []byte) []byte {
	return marker(cmp.Or(call.Again, txID), ids.Keccak(hashText(txID), packed))
}

func multiSendHash(packed []byte) []byte {
	padding := make([]byte, -len(packed)&31)
	return ids.Keccak(abi("multiSend(bytes)", number(32), number(len(packed))), packed, padding)
}

// pack encodes one call for the contract MultiSend.
func pack(to, amount, data []byte) []byte {
	return slices.Concat([]byte{0}, to, words(amount, number(len(data))), data)
}

func abi(function string, args ...[]byte) []byte {
	return append(hashText(function)[:4], words(args...)...)
}

// words pads each value to 32 bytes on the left.
func words(values ...[]byte) []byte {
	padded := make([]byte, 32*len(values))
	for i, value := range values {
		copy(padded[32*(i+1)-len(value):], value)
	}
	return padded
}

func number[N int | uint32 | uint64](n N) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 24), uint64(n))
}

func hashText(text string) []byte { return ids.Keccak([]byte(text)) }

func isAddress(text string) bool {
	if !addressForm.MatchString(strings.ToLower(text)) {
		return false
	}
	digits := text[2:]
	return digits == strings.ToLower(digits) || digits == strings.ToUpper(digits) ||
		digits == ids.Checksummed(unhex(digits))
}

func contains(list [][]byte, wanted []byte) bool {
	return slices.ContainsFunc(list, func(item []byte) bool { return bytes.Equal(item, wanted) })
}

// unhex decodes digits that are known to be valid.
func unhex(digits string) []byte {
	data, _ := hex.DecodeString(digits)
	return data
}
