------------------------------- MODULE Endings -------------------------------
(* The entries that end a tx_id for good before it has a nonce. t give-ups   *)
(* abort its next ballot. That ballot gets its abort proof, and t members    *)
(* then promise to decide no try. The code is in state/endings.rs.           *)
(*                                                                           *)
(* An operator can give up any id at any time, so the signature of a give-up *)
(* is not modelled.                                                          *)
EXTENDS Requests

Ending(id) == [kind |-> "ending", id |-> id]

Of(pairs, tx) == {pair[1] : pair \in {it \in pairs : it[2] = tx}}
Without(pairs, tx) == {it \in pairs : it[2] # tx}

HasGiveUps(s, tx) == Rule("GiveUpQuorum", IsQuorum(Of(s.giveUps, tx) \cap Active(s), s.rules))

\* Give-ups can also become enough when a ban is lifted or t falls. A nonce makes them too late.
FollowGiveUps(s, tx) ==
    LET id == Frontier(s, tx)
        rest == [s EXCEPT !.giveUps = Without(@, tx)]
        b == [AbortedEarly(BallotOrNew(s, id)) EXCEPT !.ending = "ABORTED"]
    IN IF Of(s.giveUps, tx) = {} THEN {}
       ELSE IF IsUsedUp(s, tx) THEN {rest}
       ELSE When(HasGiveUps(s, tx), [Store(rest, id, b) EXCEPT !.history = @ \cup {Ending(id)}])

\* The t-th give-up aborts the ballot, so the order of the log decides a race with the reservation.
RecordGiveUp(s, n, tx) ==
    LET next == [s EXCEPT !.giveUps = @ \cup {<<n, tx>>}]
    IN IF n \notin Active(s) \/ <<n, tx>> \in s.giveUps \/ IsGivenUp(s, tx) \/ IsUsedUp(s, tx) THEN {}
       ELSE IF HasGiveUps(next, tx) THEN FollowGiveUps(next, tx)
       ELSE {next}

\* The abort proof comes first, so that a promise has to cover only the later tries.
AwaitingPromises(s, tx) ==
    {id \in Ids(s) : /\ id.tx = tx /\ s.ballots[id].ending = "ABORTED"
                     /\ Rule("ProofBeforePromise", s.ballots[id].proven)}

\* The promise of a banned member counts.
RecordPromise(s, n, tx) ==
    LET all == s.promises \cup {<<n, tx>>}
        Recorded(id) == IF Rule("PromiseQuorum", IsQuorum(Of(all, tx), s.rules))
                        THEN [s EXCEPT !.promises = Without(@, tx), !.ballots[id].ending = "ENDED"]
                        ELSE [s EXCEPT !.promises = all]
    IN IF n \in Signers(Promise(tx, s.rules)) \cap Members(s.rules) /\ <<n, tx>> \notin s.promises
       THEN {Recorded(id) : id \in AwaitingPromises(s, tx)} ELSE {}

(* The prospect NEVER of protocol/src/prospect.rs, for an id that was given  *)
(* up before its nonce. It needs the evidence of every try, because on       *)
(* Ethereum a superseded try is void before it has an abort proof.           *)
ShowsNever(s, tx) ==
    /\ \E b \in BallotsOf(s, tx) :
           IF Keeps("NeverNeedsPromises") THEN b.ending = "ENDED" ELSE b.ending # "" /\ b.proven
    /\ \A b \in BallotsOf(s, tx) :
           IF IsDecided(b) THEN b.state = "FAILED" ELSE Rule("NeverNeedsEveryProof", b.proven)
=============================================================================
