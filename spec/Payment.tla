------------------------------- MODULE Payment -------------------------------
(* The entries that take a ballot from t votes to its result, and those that *)
(* change the rules. The code is in state/submission.rs and state/epochs.rs. *)
EXTENDS Log

IsObsolete(s, id) ==
    LET b == s.ballots[id]
    IN \/ IsOpen(b) /\ id.change /\ ProposedAs(s, id) = {}
       \/ /\ b.rules # s.rules /\ ~b.proven /\ ~b.superseded
          /\ \/ IsOpen(b) /\ cluster.ethereum /\ Keeps("OldBallotsFail")
             \/ b.state # "SUBMITTED" /\ ~IsQuorum(Members(s.rules), b.rules)

WithNextNonce(s, id, b) ==
    [Store(s, id, [b EXCEPT !.nonce = s.nextNonce]) EXCEPT !.nextNonce = @ + 1]

\* A head covers the whole log before it. For a change of rules, the earlier outcomes matter.
Prefix(s, id) == [kind |-> "prefix", id |-> id, outcomes |-> Facts(s, {"decision", "abort"})]

\* Row 10, the point of no return. A change of rules takes a nonce only on Ethereum.
Reserve(s, id) ==
    LET b == [s.ballots[id] EXCEPT !.state = "SUBMITTED"]
        next == IF id.change /\ ~cluster.ethereum THEN Store(s, id, b) ELSE WithNextNonce(s, id, b)
    IN When(/\ s.ballots[id].state = "THRESHOLD_REACHED"
            /\ ~IsObsolete(s, id)
            /\ Rule("MoveBeforeNonce", IsAtRest(s, id))
            /\ Rule("NoNonceDuringChange", s.changing = NoId),
            IF id.change THEN [next EXCEPT !.changing = id, !.history = @ \cup {Prefix(s, id)}]
            ELSE next)

\* The decision certificate or the abort proof enters the log.
Prove(s, id) ==
    LET b == s.ballots[id]
    IN When(~b.proven /\ (IsAborted(b) \/ IsDecided(b)) /\ HasQuorum(s, OutcomeOf(id, b), b.rules),
            [s EXCEPT !.ballots[id].proven = TRUE])

\* Giving up does not end the ballot, because the payment can still win against its cancellation.
GiveUp(s, id, operators) ==
    LET b == s.ballots[id]
    IN When(b.state = "SUBMITTED" /\ ~b.givenUp /\ IsQuorum(operators \cap Active(s), b.rules),
            [s EXCEPT !.ballots[id].givenUp = TRUE,
                      !.ballots[id].state = IF Keeps("GivingUpWaits") THEN @ ELSE "FAILED"])

\* The current members observe every ballot. Before protocol 7, the ballot's own trustees did.
IsObserved(s, id, outcome) ==
    LET b == s.ballots[id]
    IN /\ b.nonce # NoNonce
       /\ \E round \in IF Keeps("Rounds") THEN {b.round} ELSE 0..b.round, rules \in {s.rules, b.rules} :
              Rule("ObservationQuorum",
                   HasQuorum(s, Observation(id, b.nonce, round, outcome), rules))

MayRenew(s, b) ==
    /\ ~b.givenUp
    /\ Rule("NoRenewalDuringChange", cluster.ethereum => s.changing = NoId /\ b.rules = s.rules)

\* Another transaction took the nonce, so the ballot gets the next one and needs a new certificate.
Renew(s, id) ==
    LET b == s.ballots[id]
    IN When(b.state = "SUBMITTED" /\ MayRenew(s, b) /\ IsObserved(s, id, "NONCE_TAKEN"),
            WithNextNonce(s, id, [b EXCEPT !.proven = FALSE, !.outcome = ""]))

\* After broken finality, two attempts at a change can be under way. If one fails, the other counts.
OtherAttempt(s, id) ==
    LET In(state) == {it \in Ids(s) \ {id} : ProposedAs(s, it) # {} /\ s.ballots[it].state = state}
        best == IF In("CONFIRMED") # {} THEN In("CONFIRMED") ELSE In("SUBMITTED")
    IN IF best = {} THEN NoId ELSE CHOOSE it \in best : \A other \in best : it.try <= other.try

\* Rows 11 to 13.
Conclude(s, id, outcome) ==
    LET b == s.ballots[id]
        to == CASE outcome = "CONFIRMED" -> "CONFIRMED"
                [] outcome = "UNDONE" -> "SUBMITTED"
                [] OTHER -> "FAILED"
        changing == IF ProposedAs(s, id) = {} THEN s.changing
                    ELSE IF to = "FAILED" THEN (IF s.changing = id THEN OtherAttempt(s, id) ELSE s.changing)
                    ELSE IF to = "CONFIRMED" \/ s.changing = NoId THEN id
                    ELSE s.changing
    IN When(/\ b.state \in IF outcome = "UNDONE" THEN {"CONFIRMED", "FAILED"} ELSE {"SUBMITTED"}
            /\ outcome = "CONFIRMED" => b.proven
            /\ outcome = "CANCELLED" => b.givenUp \/ cluster.ethereum
            /\ outcome = "NONCE_TAKEN" => ~MayRenew(s, b) \/ b.rules # s.rules
            /\ IsObserved(s, id, outcome),
            [s EXCEPT !.ballots[id] = [b EXCEPT !.state = to, !.outcome = outcome, !.round = @ + 1],
                      !.changing = changing])

-----------------------------------------------------------------------------
(* A change of rules.                                                        *)

Propose(s, n, id, value) ==
    When(/\ n \in Active(s)
         /\ id.change /\ id \notin Ids(s) /\ ProposedAs(s, id) = {}
         /\ n \in DOMAIN s.proposals =>
                BallotOrNew(s, s.proposals[n].id).state
                    \notin {"THRESHOLD_REACHED", "SUBMITTED", "CONFIRMED"},
         [s EXCEPT !.proposals = Put(@, n, [id |-> id, value |-> value])])

\* The next epoch begins. On the ledger this is row 17.
Enact(s, id) ==
    LET b == s.ballots[id]
        members == Members(b.value.what)
    IN When(/\ s.changing = id
            /\ b.proven
            /\ Rule("HandoverBeforeEpoch", cluster.ethereum => b.state = "CONFIRMED")
            /\ Rule("PaymentsBeforeEpoch",
                    \A other \in Ids(s) \ {id} : s.ballots[other].state # "SUBMITTED"),
            [s EXCEPT !.rules = b.value.what,
                      !.ballots[id].state = "CONFIRMED",
                      !.changing = NoId,
                      !.proposals = <<>>,
                      !.banned = @ \cap members,
                      !.approvals = {a \in @ : a[1] \in members}])

\* Row 16.
Supersede(s, id) ==
    When(IsObsolete(s, id),
         [s EXCEPT !.ballots[id].superseded = TRUE,
                   !.ballots[id].state = IF @ \in OpenStates THEN "FAILED" ELSE @])
=============================================================================
