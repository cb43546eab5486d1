// A chain with one validator, for tests and `quorate dev`. It consists of the real CometBFT, the
// SDK's standard ante handler, and the modules auth and bank. It listens only on loopback and has no
// peers. control.go has the switches that tests use.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"cosmossdk.io/log"
	"cosmossdk.io/math"
	pruning "cosmossdk.io/store/pruning/types"
	store "cosmossdk.io/store/types"
	"cosmossdk.io/x/tx/signing"
	abci "github.com/cometbft/cometbft/abci/types"
	"github.com/cometbft/cometbft/config"
	cmtlog "github.com/cometbft/cometbft/libs/log"
	"github.com/cometbft/cometbft/node"
	"github.com/cometbft/cometbft/p2p"
	"github.com/cometbft/cometbft/privval"
	"github.com/cometbft/cometbft/proxy"
	cmt "github.com/cometbft/cometbft/types"
	dbm "github.com/cosmos/cosmos-db"
	"github.com/cosmos/cosmos-sdk/baseapp"
	"github.com/cosmos/cosmos-sdk/client"
	nodeservice "github.com/cosmos/cosmos-sdk/client/grpc/node"
	"github.com/cosmos/cosmos-sdk/codec"
	"github.com/cosmos/cosmos-sdk/codec/address"
	codectypes "github.com/cosmos/cosmos-sdk/codec/types"
	"github.com/cosmos/cosmos-sdk/runtime"
	"github.com/cosmos/cosmos-sdk/server"
	serverconfig "github.com/cosmos/cosmos-sdk/server/config"
	"github.com/cosmos/cosmos-sdk/std"
	sdk "github.com/cosmos/cosmos-sdk/types"
	"github.com/cosmos/cosmos-sdk/x/auth/ante"
	authkeeper "github.com/cosmos/cosmos-sdk/x/auth/keeper"
	authtx "github.com/cosmos/cosmos-sdk/x/auth/tx"
	auth "github.com/cosmos/cosmos-sdk/x/auth/types"
	bankkeeper "github.com/cosmos/cosmos-sdk/x/bank/keeper"
	bank "github.com/cosmos/cosmos-sdk/x/bank/types"
	consensus "github.com/cosmos/cosmos-sdk/x/consensus/keeper"
	"github.com/cosmos/gogoproto/proto"
	marketkeeper "github.com/skip-mev/feemarket/x/feemarket/keeper"
	market "github.com/skip-mev/feemarket/x/feemarket/types"
)

const chainID = "quorate-test-1"

var (
	home    = flag.String("home", "", "the data directory")
	port    = flag.Int("port", 26657, "the RPC port on 127.0.0.1")
	block   = flag.Duration("block", time.Second, "the time between blocks")
	keep    = flag.Uint64("keep", 0, "how many blocks and states to keep; 0 keeps all")
	noIndex = flag.Bool("no-index", false, "keep neither a transaction index nor block results")
	asHub   = flag.Bool("market", false, "add the fee market module, which is disabled until an order sets its price")
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func newApp() abci.Application {
	addresses := address.NewBech32Codec("cosmos")
	registry := must(codectypes.NewInterfaceRegistryWithOptions(codectypes.InterfaceRegistryOptions{
		ProtoFiles:     proto.HybridResolver,
		SigningOptions: signing.Options{AddressCodec: addresses, ValidatorAddressCodec: addresses},
	}))
	std.RegisterInterfaces(registry)
	auth.RegisterInterfaces(registry)
	bank.RegisterInterfaces(registry)
	cdc := codec.NewProtoCodec(registry)
	txs := authtx.NewTxConfig(cdc, authtx.DefaultSignModes)

	options := []func(*baseapp.BaseApp){baseapp.SetChainID(chainID), baseapp.SetMinGasPrices("0.005uatom")}
	if *keep > 0 {
		options = append(options, baseapp.SetMinRetainBlocks(*keep),
			baseapp.SetPruning(pruning.NewCustomPruningOptions(*keep, 10)))
	}
	quiet := log.NewNopLogger()
	db := must(dbm.NewDB("application", dbm.GoLevelDBBackend, *home+"/data"))
	app := baseapp.NewBaseApp(chainID, quiet, db, txs.TxDecoder(), options...)
	app.SetInterfaceRegistry(registry)
	keys := store.NewKVStoreKeys("acc", "bank", "consensus")
	modules := map[string][]string{auth.FeeCollectorName: nil, faucet: {auth.Minter}}
	if *asHub {
		keys[market.StoreKey], modules[market.FeeCollectorName] = store.NewKVStoreKey(market.StoreKey), nil
	}
	app.MountKVStores(keys)

	kv, gov := runtime.NewKVStoreService, auth.NewModuleAddress("gov").String()
	messages, queries := app.MsgServiceRouter(), app.GRPCQueryRouter()
	blocked := map[string]bool{auth.NewModuleAddress(auth.FeeCollectorName).String(): true}
	accounts := authkeeper.NewAccountKeeper(cdc, kv(keys["acc"]), auth.ProtoBaseAccount,
		modules, addresses, "cosmos", gov)
	coins := bankkeeper.NewBaseKeeper(cdc, kv(keys["bank"]), accounts, blocked, gov, quiet)
	app.SetParamStore(consensus.NewKeeper(cdc, kv(keys["consensus"]), gov, runtime.EventService{}).ParamsStore)

	auth.RegisterQueryServer(queries, authkeeper.NewQueryServer(accounts))
	bank.RegisterQueryServer(queries, coins)
	bank.RegisterMsgServer(messages, bankkeeper.NewMsgServerImpl(coins))
	authtx.RegisterTxService(queries, client.Context{}, app.Simulate, registry)
	nodeservice.RegisterNodeService(client.Context{}, queries, *serverconfig.DefaultConfig())

	tests := &control{Application: server.NewCometABCIWrapper(app), coins: coins}
	checks := ante.HandlerOptions{AccountKeeper: accounts, BankKeeper: coins, SignModeHandler: txs.SignModeHandler()}
	if *asHub {
		tests.market = marketkeeper.NewKeeper(cdc, keys[market.StoreKey], accounts, nil, gov)
		tests.addMarket(app, accounts, checks)
	} else {
		app.SetAnteHandler(tests.priced(must(ante.NewAnteHandler(checks))))
	}
	app.SetBeginBlocker(tests.beginBlock)
	app.SetInitChainer(func(ctx sdk.Context, request *abci.RequestInitChain) (*abci.ResponseInitChain, error) {
		accounts.InitGenesis(ctx, *auth.DefaultGenesisState())
		accounts.GetModuleAccount(ctx, faucet)
		coins.InitGenesis(ctx, bank.DefaultGenesisState())
		if *asHub {
			accounts.GetModuleAccount(ctx, market.FeeCollectorName)
			tests.setMarket(ctx, math.LegacyOneDec(), false)
		}
		return &abci.ResponseInitChain{Validators: request.Validators}, nil
	})
	check(app.LoadLatestVersion())
	return tests
}

func main() {
	flag.Parse()
	if *home == "" {
		flag.Usage()
		os.Exit(2)
	}
	config.EnsureRoot(*home)
	c := config.DefaultConfig().SetRoot(*home)
	c.RPC.ListenAddress = fmt.Sprintf("tcp://127.0.0.1:%d", *port)
	c.P2P.ListenAddress, c.P2P.PexReactor = "tcp://127.0.0.1:0", false
	c.Consensus.TimeoutCommit = *block
	if *noIndex {
		c.TxIndex.Indexer, c.Storage.DiscardABCIResponses = "null", true
	}
	validator := privval.LoadOrGenFilePV(c.PrivValidatorKeyFile(), c.PrivValidatorStateFile())
	genesis := func() (*cmt.GenesisDoc, error) {
		doc := &cmt.GenesisDoc{ChainID: chainID, ConsensusParams: cmt.DefaultConsensusParams(),
			Validators: []cmt.GenesisValidator{{PubKey: validator.Key.PubKey, Power: 1}}}
		doc.ConsensusParams.Block.MaxGas = 75_000_000
		// Blocks are pruned only when they are too old to serve as evidence.
		doc.ConsensusParams.Evidence.MaxAgeNumBlocks, doc.ConsensusParams.Evidence.MaxAgeDuration = 2, time.Second
		return doc, doc.ValidateAndComplete()
	}
	chain := must(node.NewNode(c, validator, must(p2p.LoadOrGenNodeKey(c.NodeKeyFile())),
		proxy.NewLocalClientCreator(newApp()), genesis, config.DefaultDBProvider,
		node.DefaultMetricsProvider(c.Instrumentation),
		cmtlog.NewFilter(cmtlog.NewTMLogger(os.Stderr), cmtlog.AllowError())))
	check(chain.Start())
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGINT, syscall.SIGTERM)
	<-stop
	check(chain.Stop())
}
