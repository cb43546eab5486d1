package proof

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
)

// check returns the problem unless the condition holds. cmp.Or picks the first of several problems.
func check(condition bool, problem string) error {
	if condition {
		return nil
	}
	return errors.New(problem)
}

func within[N ~int | ~int32 | ~uint32 | ~uint64](name string, value, least, most N) error {
	if value < least || value > most {
		return fmt.Errorf("%s must be %d to %d, not %d", name, least, most, value)
	}
	return nil
}

// decode accepts only the one encoding that the message has.
func decode(data []byte, message proto.Message) error {
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, message); err != nil {
		return fmt.Errorf("a %s cannot be decoded: %w", proto.MessageName(message).Name(), err)
	}
	if again, err := proto.Marshal(message); err != nil || !bytes.Equal(again, data) {
		return fmt.Errorf("a %s is not canonical", proto.MessageName(message).Name())
	}
	return nil
}
