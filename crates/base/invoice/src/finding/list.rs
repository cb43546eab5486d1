//! Declares every finding. Decisive findings are in the order in which a review shows them.

use super::Response::{self, Delay, Hold, Refuse, RefuseBatch, Skip, Warn};
use super::{Declared, Rank};

/// The response for each [`super::Origin`], in the order of its values.
pub(super) type Responses = [Response; 5];

const WARNS: Responses = [Warn, Warn, Warn, Warn, Skip];
const ASKS: Responses = [Warn, Warn, Warn, Hold, Skip];
const DELAYS: Responses = [Warn, Delay, Delay, Warn, Skip];
const FAILS: Responses = [Warn, Delay, Hold, Hold, Skip];
const UNPAYABLE: Responses = [Refuse, Delay, Hold, Hold, Skip];
const NEVER: Responses = [Refuse; 5];

/// These two are for findings about what a person has typed or uploaded, which a value does not show.
const OF_INPUT: Responses = [Warn, Warn, Skip, Skip, Skip];
const DOUBT: Responses = [Hold, Hold, Skip, Skip, Skip];

macro_rules! findings {
    ($($name:ident = $reason:literal, $rank:ident, $responses:expr, $meaning:literal;)*) => {
        /// Something that speaks against a payment.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Finding {
            $(#[doc = $meaning] $name,)*
        }

        impl Finding {
            /// All findings, gravest first.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The finding with this reason. A later version may send other reasons.
            pub fn of(reason: &str) -> Option<Self> {
                match reason {
                    $($reason => Some(Self::$name),)*
                    _ => None,
                }
            }

            pub(super) fn declared(self) -> Declared {
                match self {
                    $(Self::$name => Declared {
                        reason: $reason,
                        rank: findings!($rank, self),
                        responses: $responses,
                        meaning: $meaning,
                    },)*
                }
            }
        }
    };
    (Decisive, $finding:expr) => { Rank::Decisive($finding as usize) };
    ($rank:ident, $finding:expr) => { Rank::$rank };
}

findings! {
    NotFailed = "NOT_FAILED", Decisive, NEVER,
        "The request replaces a payment that has not [failed](../pay/repeat.md#replace-a-failed-payment) \
         with the same payee and amount.";
    OtherAccount = "OTHER_ACCOUNT", Decisive, NEVER,
        "The id is also used on [another of your accounts](../operate/accounts.md#an-id-is-paid-on-one-account). Your \
         node refuses it once your trustee has approved it there, if both nodes run on one machine.";
    Replacement = "REPLACEMENT", Decisive, [Warn, Warn, Hold, Refuse, Refuse],
        "The payment [replaces a failed one](../pay/repeat.md#replace-a-failed-payment). Check in a block \
         explorer that the first was not made.";
    AccountBlocked = "ACCOUNT_BLOCKED", Decisive, [Refuse, Delay, Delay, Hold, Refuse],
        "The account takes no new payments until the operators have repaired it. A ballot that others have \
         opened still takes votes.";
    BadAddressBook = "BAD_ADDRESS_BOOK", Decisive, [Refuse, Refuse, Skip, Warn, Skip],
        "Your address book has an error, so lists and callbacks stop. Your earlier approvals still count, \
         and you can decline or withdraw by the id.";
    BadAddress = "BAD_ADDRESS", Decisive, [Refuse, Refuse, Hold, Refuse, Refuse],
        "Tokens would go to the zero address, where they are lost.";
    AnswersFalse = "ANSWERS_FALSE", Decisive, [Warn, RefuseBatch, Hold, Hold, Skip],
        "A token answers `false`, and the payee's balance does not rise in the simulation. In a batch, the \
         other calls would take effect without this one. A hold ends by itself when the token pays.";
    FalseFunction = "FALSE_FUNCTION", Decisive, WARNS,
        "The requester has claimed a function that fits no call. Ask why.";
    BatchHeld = "BATCH_HELD", Decisive, DELAYS,
        "The payment or the batch is approved, but your node withholds its vote while the simulation fails.";
    NotOnChain = "NOT_ON_CHAIN", Decisive, [Skip; 5],
        "The transaction is confirmed, but the token has logged no transfer to the payee, who \
         [may have received nothing](../pay/repeat.md#a-confirmed-transfer-is-not-on-the-chain).";
    PaidByEarlierCluster = "PAID_BY_EARLIER_CLUSTER", Decisive, WARNS,
        "An earlier cluster has paid this id from [the same Safe](../operate/move-from-a-safe.md), so the \
         payment would fail.";
    UnpayablePayee = "UNPAYABLE_PAYEE", Decisive, UNPAYABLE,
        "The payee cannot be paid correctly on [Cosmos](../chains/cosmos.md#tokens-and-chain-memos) or \
         [Solana](../chains/solana.md#payees-and-tokens).";
    UnpayableToken = "UNPAYABLE_TOKEN", Decisive, UNPAYABLE,
        "The token has no contract on Ethereum, or cannot be paid correctly on Cosmos or Solana.";
    WrongDecimals = "WRONG_DECIMALS", Decisive, NEVER,
        "On Ethereum or Solana, your address book has the wrong decimals for the token, so **the amount is shown \
         wrongly**. Your node [holds the token](../operate/policy.md#wrong-decimals) until the book is corrected.";
    ChainMemoRequired = "CHAIN_MEMO_REQUIRED", Decisive, [Refuse, Warn, Hold, Hold, Skip],
        "Your address book has `requires_chain_memo` for the payee, but the payment has no chain memo. A policy may also refuse it.";
    MisplacedMemo = "MISPLACED_MEMO", Decisive, WARNS,
        "On Cosmos, the request's memo looks like an exchange's deposit number, but the payee gets only the \
         chain memo, which is empty.";
    NotAWallet = "NOT_A_WALLET", Decisive, WARNS,
        "On Solana, the address holds a program's data, such as a stake account or the settings of a \
         multisig. Money that is sent there is often lost.";
    Declined = "DECLINED", Decisive, WARNS,
        "A trustee has declined this request. The warning has the reason.";
    DeclinedBefore = "DECLINED_BEFORE", Decisive, WARNS,
        "A trustee has declined an earlier request with the same id.";
    OtherValueDeclined = "OTHER_VALUE_DECLINED", Decisive, [Warn, Hold, Hold, Refuse, Refuse],
        "One of your colleagues has declined another value under this id, or this id on another account. Only that \
         colleague, or [a person who has read this warning](../pay/stop.md#what-needs-a-person), can approve it.";
    RequesterLeft = "REQUESTER_LEFT", Decisive, [Warn, Warn, Hold, Skip, Skip],
        "The trustee that made this request was removed, or its keys were replaced during a pause. No rule approves \
         it, because a thief may have made it.";
    GivenUp = "GIVEN_UP", Decisive, [Skip, Refuse, Refuse, Refuse, Refuse],
        "Your operator has [given the payment up](../pay/stop.md#fewer-than-t-give-ups), so your node neither \
         approves it nor votes for it.";
    DuplicateRow = "DUPLICATE_ROW", Decisive, WARNS,
        "The same payee, amount and chain memo appear twice in this list or batch. Both will be paid.";
    SameInvoice = "SAME_INVOICE", Decisive, [Refuse, Warn, Warn, Warn, Skip],
        "The invoice already has [another id](../pay/spreadsheets.md#ids), with the same payee and about the same \
         amount.";
    SimilarId = "SIMILAR_ID", Decisive, WARNS,
        "The invoice may have [another id](../pay/spreadsheets.md#ids). In a file, this is a doubt that `--yes` \
         cannot pass.";
    PossibleRepeat = "POSSIBLE_REPEAT", Decisive, DOUBT,
        "A row [may be an earlier payment](../pay/runs.md#the-same-payment-or-a-further-one). A person says \
         whether it is the same payment or a further one. An approval leaves the row out.";
    UnsafeCorrection = "UNSAFE_CORRECTION", Decisive, DOUBT,
        "A row of [a corrected run](../pay/runs.md#correct-a-run) is too late to cancel, so a new row may pay \
         it again. Or the file repeats a row under another kind of id, or the run could not be read completely.";
    DoubtfulId = "DOUBTFUL_ID", Decisive, DOUBT,
        "A number format shows an id with characters that an id cannot have, so the stored number is used. Or \
         a row with a payee has an id such as `Total`, and **would be paid**.";
    FileDisagrees = "FILE_DISAGREES", Decisive, DOUBT,
        "The file [names another unit, account or network](../pay/spreadsheets.md#units-accounts-and-networks) \
         than the payment has.";
    HiddenCells = "HIDDEN_CELLS", Decisive, DOUBT,
        "A row is hidden, filtered out or struck out, and is **left out**. A hidden column and a cell under a \
         merged cell are still read. So are the rows under a conditional format that can strike them out, \
         because Quorate cannot evaluate its condition.";
    ZeroAmount = "ZERO_AMOUNT", Decisive, DOUBT,
        "A row has the amount 0, and is **left out**. It keeps its place in the numbering of ids.";
    UnreadPayment = "UNREAD_PAYMENT", Decisive, DOUBT,
        "Something looks like a payment, but is on another worksheet, above the header, joined to the header, \
         or inside a cell. Two stray double quotes in CSV put whole rows inside a cell.";
    NumberFormat = "NUMBER_FORMAT", Decisive, DOUBT,
        "A separator may have changed an [amount](../pay/spreadsheets.md#amounts), or a spreadsheet may have \
         changed a chain memo.";
    DataOverrides = "DATA_OVERRIDES", Decisive, OF_INPUT,
        "A call in a [Transaction Builder file](../pay/calls.md) has both data and a function that disagree, and \
         the data is used.";
    FileWithoutChain = "FILE_WITHOUT_CHAIN", Decisive, OF_INPUT,
        "A Transaction Builder file does not name its network.";
    LookalikePayee = "LOOKALIKE_PAYEE", Decisive, WARNS,
        "The address begins or ends like another address that you know. It may be mistyped, or a thief may \
         have made it.";
    FormerAddress = "FORMER_ADDRESS", Decisive, WARNS,
        "The address was removed from your book. Find out why somebody still wants to pay it.";
    ApprovalRevoked = "APPROVAL_REVOKED", Decisive, WARNS,
        "A person's approval [no longer counts](../operate/certificates.md#revoke-a-certificate).";
    FinalityBroken = "FINALITY_BROKEN", Decisive, WARNS,
        "The payment is CONFIRMED, but [the chain may have undone \
         it](../pay/repeat.md#when-the-chain-undoes-a-payment).";
    CompetingRequest = "COMPETING_REQUEST", Decisive, WARNS,
        "Another request has the same id and a different value. At most one of them is paid. Choose yours \
         with `--digest`, which `quorate status ID` shows.";
    BalanceTooLow = "BALANCE_TOO_LOW", Decisive, DELAYS,
        "The account cannot cover the payments. Those that do not fit [wait for \
         money](../pay/repeat.md#the-account-has-too-little-money) once they are approved. A single `transferFrom` does not wait, and fails.";
    LimitWait = "LIMIT_WAIT", Decisive, DELAYS,
        "Your node's vote would wait for a [rolling limit](../operate/policy.md#rolling-limits). The warning says \
         until when, behind which payment, and whether the request expires first. It assumes that payments \
         are released in the order of your approvals.";
    LikelyDuplicate = "LIKELY_DUPLICATE", Decisive, WARNS,
        "The same payee and amount are open under another id, or in the last five days were paid or [failed \
         without an abort proof](../pay/repeat.md#the-evidence-of-a-failure).";
    AmbiguousAmount = "AMBIGUOUS_AMOUNT", Decisive, OF_INPUT,
        "An amount such as `3.000` is [read as 3](../pay/spreadsheets.md#amounts).";
    EarlierId = "EARLIER_ID", Decisive, OF_INPUT,
        "A row of the file already has [another id](../pay/spreadsheets.md#ids), which is used instead.";
    AccountUnchecked = "ACCOUNT_UNCHECKED", Decisive, OF_INPUT,
        "Another of your accounts did not answer, so the id may be used there.";
    PaidAlready = "PAID_ALREADY", Ordinary, [Skip, Skip, Skip, Hold, Skip],
        "`vote --again` repeats a payment that is CONFIRMED, so the repetition would fail.";
    OtherAddress = "OTHER_ADDRESS", Ordinary, [Warn, Warn, Hold, Skip, Skip],
        "Your address book, or the last run that paid [this name](../pay/runs.md#names-and-wallets), has another \
         address for it. This is a doubt that `--yes` cannot pass, and no rule approves the payment.";
    RepeatedRun = "REPEATED_RUN", Ordinary, [Warn, Warn, Hold, Skip, Skip],
        "The run pays an earlier run of [a series](../pay/runs.md#pay-a-run-again) again, although a later run is \
         paid or open. This is a doubt that `--yes` cannot pass, and no rule approves the payment.";
    AcceptedDoubt = "ACCEPTED_DOUBT", Ordinary, OF_INPUT,
        "Your colleague has requested the payment in spite of a doubt about its file. The warning repeats \
         that doubt.";
    RunUnchecked = "RUN_UNCHECKED", Ordinary, [Warn, Warn, Hold, Skip, Skip],
        "The file was compared with only some of its earlier runs, or your node is too old to keep a run's name. \
         Or a payee's name or a run's series could not be compared with earlier payments, and rules wait until it can.";
    LogsUnread = "LOGS_UNREAD", Ordinary, [Skip; 5],
        "The transaction is confirmed, but no endpoint has shown its logs in time, so `NOT_ON_CHAIN` \
         could not be checked.";
    DetailsMissing = "DETAILS_MISSING", Ordinary, [Skip; 5],
        "The payment is confirmed, but neither your node nor an endpoint has \
         [its transaction, its time or its logs](../pay/statements.md#when-details-are-missing).";
    Dissent = "DISSENT", Ordinary, ASKS,
        "The ballot has votes for another value. A trustee that votes against t others is banned.";
    UnknownPayee = "UNKNOWN_PAYEE", Ordinary, WARNS,
        "The address is not in your book. Confirm it with the payee before you approve.";
    UnknownToken = "UNKNOWN_TOKEN", Ordinary, WARNS,
        "The token is not in your book, so the amount is shown in its smallest unit.";
    NotEther = "NOT_ETHER", Ordinary, WARNS,
        "The network's own coin is called ETH in Quorate, but is another coin, such as POL on Polygon.";
    PayeeIsToken = "PAYEE_IS_TOKEN", Ordinary, [Warn, Warn, Hold, Warn, Skip],
        "The payee is a token's own contract, from which money rarely comes back.";
    KeylessPayee = "KEYLESS_PAYEE", Ordinary, WARNS,
        "On Solana, no private key controls the address. That is right for the vault of a multisig, and \
         otherwise the address is mistyped.";
    OwnAddress = "OWN_ADDRESS", Ordinary, ASKS,
        "The payee is the account itself, or its address under other rules.";
    SharedMarker = "SHARED_MARKER", Ordinary, WARNS,
        "The payment takes the place of another id, and only one of the two can be paid. An `approve` rule skips it.";
    // It is not decisive only because an older client could then never confirm its review.
    MixedScripts = "MIXED_SCRIPTS", Ordinary, WARNS,
        "A [text](../build/gates.md#how-a-text-is-shown) has a word with letters of several scripts, or a \
         line that is written in both directions, so it may not be what it seems.";
    ContractCall = "CONTRACT_CALL", Ordinary, WARNS,
        "The request calls a contract, which may move more than the totals show.";
    TokenAllowance = "TOKEN_ALLOWANCE", Ordinary, WARNS,
        "The request lets another address take tokens later, without any approval.";
    WouldFail = "WOULD_FAIL", Ordinary, FAILS,
        "The payment or the calls would fail if they were made now. A hold ends by itself when they would succeed.";
    GasTooSmall = "GAS_TOO_SMALL", Ordinary, FAILS,
        "The calls need more gas than the trustees would sign for. A single payment goes ahead if nodes can add the rest.";
    NoContract = "NO_CONTRACT", Ordinary, ASKS,
        "There is no contract at the address, so the call would do nothing.";
    InsufficientFunds = "INSUFFICIENT_FUNDS", Ordinary, [Warn, Delay, Delay, Hold, Skip],
        "On Bitcoin, the account cannot cover the payment with its fee and change.";
    BalanceUnknown = "BALANCE_UNKNOWN", Ordinary, DELAYS,
        "The account's balance could not be read. The delay ends when another trustee votes.";
    PartlySimulated = "PARTLY_SIMULATED", Ordinary, WARNS,
        "Your node's endpoint could make only some of the checks, for example because it lacks state \
         overrides in `eth_call`. The warning says what was not checked.";
    NotSigning = "NOT_SIGNING", Ordinary, [Skip, Refuse, Refuse, Refuse, Refuse],
        "Your node cannot approve now, for example because it is [paused](../operate/policy.md#pause), has no valid \
         policy, or [holds the token](../operate/policy.md#wrong-decimals).";
    FunctionNotShared = "FUNCTION_NOT_SHARED", Ordinary, OF_INPUT,
        "The cluster has not [finished its upgrade](../operate/upgrading.md), so the other trustees do not \
         see the name of the function that you gave.";
    FileWithoutSafe = "FILE_WITHOUT_SAFE", Ordinary, OF_INPUT,
        "A Transaction Builder file does not name its Safe by a valid address.";
    EditedFile = "EDITED_FILE", Ordinary, OF_INPUT,
        "The checksum of a Transaction Builder file does not fit its content.";
    RoundedDown = "ROUNDED_DOWN", Ordinary, OF_INPUT,
        "An amount has more decimals than its asset, and is [rounded down](../pay/spreadsheets.md#amounts) as you asked.";
    OtherRows = "OTHER_ROWS", Ordinary, OF_INPUT,
        "You have named one account, and the file also has rows for others.";
    UnreadText = "UNREAD_TEXT", Ordinary, OF_INPUT,
        "A comment line, a total or a worksheet of the file is not read.";
    FirstFunction = "FIRST_FUNCTION", Ordinary, WARNS,
        "No recent payment has called this function of this contract. This is an [anomaly \
         signal](../operate/monitoring.md#anomaly-signals).";
    UnusualAmount = "UNUSUAL_AMOUNT", Ordinary, WARNS,
        "The amount is much larger than most recent payments. This is an anomaly signal.";
    LargeShare = "LARGE_SHARE", Ordinary, WARNS,
        "The request takes a quarter of the balance or more. This is an anomaly signal.";
    Cost = "COST", Routine, OF_INPUT,
        "On Solana, a gas wallet pays [rent](../chains/solana.md#fees-rent-and-ceilings) for the payment.";
    UnreadColumn = "UNREAD_COLUMN", Routine, OF_INPUT,
        "A column of the file is not read.";
    SameCall = "SAME_CALL", Routine, ASKS,
        "The same payee and amount appear under another id, as for a monthly salary. It holds `vote` \
         only if that id has votes for the same call in one of the last 1,000 ballots.";
    FirstPayment = "FIRST_PAYMENT", Routine, WARNS,
        "No recent payment has gone to this payee. This is an anomaly signal.";
    NotSimulated = "NOT_SIMULATED", Routine, [Warn, Delay, Delay, Hold, Skip],
        "The simulation could not run, so it says nothing about the payment. The delay ends when another trustee votes.";
}
