package quorate_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	quorate "github.com/quorate/quorate/sdk/go"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

func TestItemsOfCalls(t *testing.T) {
	calls := []*pb.CallOrder{{To: "vault", Function: "f(uint256)", Args: "7"}, {To: "bob"}}
	list := quorate.Calls("inv-1", "March", 200_000, calls...)
	file := quorate.BuilderFile("inv-1", "March", 200_000, []byte("{ }"))
	require.Equal(t, &pb.CallsOrder{Calls: calls, Gas: 200_000}, list.GetCalls())
	require.Equal(t, &pb.CallsOrder{BuilderFile: []byte("{ }"), Gas: 200_000}, file.GetCalls())
	for _, item := range []*pb.RequestItem{list, file} {
		require.Equal(t, []string{"inv-1", "March"}, []string{item.TxId, item.Memo})
	}
}
