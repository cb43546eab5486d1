----------------------------- MODULE Exclusions -----------------------------
(* How a chain lets only one of any rival attempts execute. An attempt has a *)
(* slot, a first nonce, a fee, and an item [id, pays] for each nonce. Rivals *)
(* have the same slot, which is an anchor coin on Bitcoin, a sequence of the *)
(* account on Cosmos, and a payment marker on Solana. Each slot names its    *)
(* starting point as `root`, and the account that signs for it as `owner`.   *)
EXTENDS Integers, FiniteSets, Sequences, TLC

CONSTANTS
    Removed,   \* The rules that a variant switches off, as in Cluster.tla.
    Exclusion
ASSUME Exclusion \in {"anchor", "sequence", "marker"}

Keeps(name) == name \notin Removed
Rule(name, condition) == IF Keeps(name) THEN condition ELSE TRUE

VARIABLES
    final,   \* The transactions in final blocks.
    expired  \* On Solana, the transactions that can no longer enter a block.

Id(tx, try) == [tx |-> tx, try |-> try]
NoId == Id("", 0)
IsHandover(id) == id.tx = "handover"

End(a) == a.first + Len(a.items)
Paying(a) == {i \in DOMAIN a.items : a.items[i].pays}
Paid(a) == {a.items[i].id : i \in Paying(a)}

-----------------------------------------------------------------------------
(* Anchors. A txid is a hash that covers the spent anchor, so it is modelled *)
(* as the whole path from the root. It also names the next anchor.           *)

NextAnchor(a) ==
    LET Named(item) == IF item.pays THEN item ELSE [item EXCEPT !.id = NoId]
        digest == IF Keeps("Digest") THEN <<a.first, [i \in DOMAIN a.items |-> Named(a.items[i])]>>
                  ELSE <<>>
    IN [root |-> a.slot.root,
        path |-> Append(a.slot.path, <<a.fee, Cardinality(Paying(a)), digest>>),
        owner |-> a.slot.owner + (IF \E id \in Paid(a) : IsHandover(id) THEN 1 ELSE 0)]

Precedes(x, y) ==
    x.root = y.root /\ Len(x.path) <= Len(y.path) /\ x.path = SubSeq(y.path, 1, Len(x.path))
Spends(tx, coin) == Len(tx.path) = Len(coin.path) + 1 /\ Precedes(coin, tx)

-----------------------------------------------------------------------------
(* Sequences and markers. The chain lets one transaction use each `key` of a *)
(* `scope`. These are a sequence of an account, or a marker of a mint.       *)

Transaction(slot, item, fee) ==
    [scope |-> slot.scope, key |-> slot.key, owner |-> slot.owner,
     id |-> item.id, pays |-> item.pays, fee |-> fee, fails |-> FALSE]
SharesKey(x, y) == x.scope = y.scope /\ x.key = y.key
FinalAt(slot) == {tx \in final : SharesKey(tx, slot)}

NextSequence(account) == Cardinality({tx \in final : tx.scope = account})

\* The marker of a payment depends only on its tx_id. Each variant makes it depend on more.
MarkerOf(item, nonce) ==
    <<item.id.tx,
      IF Keeps("MarkerIgnoresTry") /\ ~IsHandover(item.id) THEN 0 ELSE item.id.try,
      IF Keeps("MarkerIgnoresNonce") THEN 0 ELSE nonce,
      Keeps("CancellationSharesMarker") \/ item.pays>>

\* A mint is named after the root that has created it. Each handover passes it to the next account.
Minted(mint) == {tx \in final : tx.scope = mint /\ tx.pays}
Authority(mint) == mint[2] + Cardinality({tx \in Minted(mint) : IsHandover(tx.id)})

-----------------------------------------------------------------------------
(* What all three kinds provide.                                             *)

Root(epoch, account, sequence) ==
    [root |-> <<epoch, account>>, owner |-> account] @@
        CASE Exclusion = "anchor" -> [path |-> <<>>]
          [] Exclusion = "sequence" -> [scope |-> account, key |-> sequence]
          [] Exclusion = "marker" -> [scope |-> <<epoch, account>>, key |-> <<>>]

TxId(a) == IF Exclusion = "anchor" THEN NextAnchor(a) ELSE Transaction(a.slot, a.items[1], a.fee)

\* A transaction that t keys have signed outside Quorate. It pays no ballot.
Foreign(slot) ==
    IF Exclusion = "anchor" THEN [slot EXCEPT !.path = Append(@, <<0, 0, <<>>>>)]
    ELSE Transaction(slot, [id |-> NoId, pays |-> FALSE], 0)

\* Whether the next block can use the slot.
IsOpen(slot) ==
    CASE Exclusion = "anchor" -> (slot.path = <<>> \/ slot \in final) /\ \A tx \in final : ~Spends(tx, slot)
      [] Exclusion = "sequence" -> slot.key = NextSequence(slot.scope)
      [] Exclusion = "marker" -> FinalAt(slot) = {} /\ slot.owner = Authority(slot.scope)

CanCoexist(x, y) ==
    IF Exclusion = "anchor" THEN x.root # y.root \/ Precedes(x, y) \/ Precedes(y, x)
    ELSE SharesKey(x, y) => x = y

(* The complete attempts that some history of the chain executes, before or  *)
(* after any reorganisation. A gap before a sequence protects nothing, and   *)
(* neither does the authority of a mint, because both can still change.      *)
ExecutableOf(complete) ==
    LET RECURSIVE Exists(_)
        Exists(coin) == coin.path = <<>> \/ \E a \in complete : TxId(a) = coin /\ Exists(a.slot)
    IN {a \in complete : IF Exclusion = "anchor" THEN Exists(a.slot) ELSE TxId(a) \notin expired \ final}
=============================================================================
