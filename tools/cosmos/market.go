package main

import (
	"cosmossdk.io/math"
	"github.com/cosmos/cosmos-sdk/baseapp"
	sdk "github.com/cosmos/cosmos-sdk/types"
	"github.com/cosmos/cosmos-sdk/x/auth/ante"
	authkeeper "github.com/cosmos/cosmos-sdk/x/auth/keeper"
	marketante "github.com/skip-mev/feemarket/x/feemarket/ante"
	marketkeeper "github.com/skip-mev/feemarket/x/feemarket/keeper"
	marketpost "github.com/skip-mev/feemarket/x/feemarket/post"
	market "github.com/skip-mev/feemarket/x/feemarket/types"
)

// addMarket lets the fee market module of the Cosmos Hub take the fees while it is enabled. Only an
// order changes its price, so that tests can predict their fees.
func (c *control) addMarket(app *baseapp.BaseApp, accounts authkeeper.AccountKeeper, options ante.HandlerOptions) {
	market.RegisterQueryServer(app.GRPCQueryRouter(), marketkeeper.NewQueryServer(*c.market))
	app.SetAnteHandler(c.priced(sdk.ChainAnteDecorators(
		ante.NewSetUpContextDecorator(),
		ante.NewExtensionOptionsDecorator(nil),
		ante.NewValidateBasicDecorator(),
		ante.NewTxTimeoutHeightDecorator(),
		ante.NewValidateMemoDecorator(accounts),
		ante.NewConsumeGasForTxSizeDecorator(accounts),
		ante.NewSetPubKeyDecorator(accounts),
		ante.NewValidateSigCountDecorator(accounts),
		ante.NewSigGasConsumeDecorator(accounts, nil),
		ante.NewSigVerificationDecorator(accounts, options.SignModeHandler),
		ante.NewIncrementSequenceDecorator(accounts),
		marketante.NewFeeMarketCheckDecorator(accounts, c.coins, nil, c.market,
			ante.NewDeductFeeDecorator(accounts, c.coins, nil, nil)),
	)))
	app.SetPostHandler(sdk.ChainPostDecorators(marketpost.NewFeeMarketDeductDecorator(accounts, c.coins, c.market)))
	app.SetEndBlocker(func(ctx sdk.Context) (sdk.EndBlock, error) {
		state := must(c.market.GetState(ctx))
		state.IncrementHeight()
		return sdk.EndBlock{}, c.market.SetState(ctx, state)
	})
}

func (c *control) setMarket(ctx sdk.Context, price math.LegacyDec, enabled bool) {
	it := market.DefaultGenesisState()
	it.Params.FeeDenom, it.Params.Enabled = "uatom", enabled
	it.Params.MinBaseGasPrice, it.State.BaseGasPrice = price, price
	c.market.InitGenesis(ctx, *it)
}
