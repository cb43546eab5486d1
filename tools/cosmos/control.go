package main

import (
	"context"
	"encoding/json"
	"errors"

	"cosmossdk.io/math"
	abci "github.com/cometbft/cometbft/abci/types"
	sdk "github.com/cosmos/cosmos-sdk/types"
	bankkeeper "github.com/cosmos/cosmos-sdk/x/bank/keeper"
	marketkeeper "github.com/skip-mev/feemarket/x/feemarket/keeper"
)

// The module account that mints coins.
const faucet = "faucet"

// An order is the JSON data of a query to the path /control. Every field is optional.
type order struct {
	// The next block gives these coins, such as "5uatom,7uusdc", to this address.
	Fund, Coins string
	// The next block disables transfers of this denomination.
	Freeze string
	// The mempool demands this gas price from now on, and evicts what pays less.
	Price string
	// With -market, the next block enables the fee market at this price in uatom, such as "0.05".
	Market *math.LegacyDec
	// Whether blocks leave all transactions in the mempool.
	Hold *bool
}

// CometBFT's local client calls an application from one goroutine at a time, so this needs no lock.
type control struct {
	abci.Application
	coins   bankkeeper.Keeper
	market  *marketkeeper.Keeper
	waiting []func(sdk.Context) error
	price   sdk.DecCoins
	holds   bool
}

func (c *control) Query(ctx context.Context, request *abci.RequestQuery) (*abci.ResponseQuery, error) {
	if request.Path != "/control" {
		return c.Application.Query(ctx, request)
	}
	if err := c.obey(request.Data); err != nil {
		return &abci.ResponseQuery{Code: 1, Log: err.Error()}, nil
	}
	return &abci.ResponseQuery{}, nil
}

func (c *control) obey(data []byte) (err error) {
	var it order
	if err = json.Unmarshal(data, &it); err != nil {
		return err
	}
	if it.Fund != "" {
		to, err := sdk.AccAddressFromBech32(it.Fund)
		if err != nil {
			return err
		}
		coins, err := sdk.ParseCoinsNormalized(it.Coins)
		if err != nil {
			return err
		}
		c.waiting = append(c.waiting, func(ctx sdk.Context) error {
			check(c.coins.MintCoins(ctx, faucet, coins))
			return c.coins.SendCoinsFromModuleToAccount(ctx, faucet, to, coins)
		})
	}
	if it.Freeze != "" {
		c.waiting = append(c.waiting, func(ctx sdk.Context) error {
			c.coins.SetSendEnabled(ctx, it.Freeze, false)
			return nil
		})
	}
	if it.Market != nil {
		if c.market == nil || !it.Market.IsPositive() {
			return errors.New("a market price must be positive, and needs the flag -market")
		}
		c.waiting = append(c.waiting, func(ctx sdk.Context) error {
			c.setMarket(ctx, *it.Market, true)
			return nil
		})
	}
	if it.Hold != nil {
		c.holds = *it.Hold
	}
	if it.Price != "" {
		c.price, err = sdk.ParseDecCoins(it.Price)
	}
	return err
}

func (c *control) PrepareProposal(ctx context.Context, request *abci.RequestPrepareProposal) (*abci.ResponsePrepareProposal, error) {
	if c.holds {
		request.Txs = nil
	}
	return c.Application.PrepareProposal(ctx, request)
}

func (c *control) beginBlock(ctx sdk.Context) (sdk.BeginBlock, error) {
	for _, change := range c.waiting {
		check(change(ctx))
	}
	c.waiting = nil
	return sdk.BeginBlock{}, nil
}

// priced applies the ordered gas price, which no query reveals.
func (c *control) priced(next sdk.AnteHandler) sdk.AnteHandler {
	return func(ctx sdk.Context, tx sdk.Tx, simulate bool) (sdk.Context, error) {
		if c.price != nil {
			ctx = ctx.WithMinGasPrices(c.price)
		}
		return next(ctx, tx, simulate)
	}
}
