------------------------------- MODULE Payment -------------------------------
(* The entries that take a ballot from t votes to its result, and those that *)
(* change the rules. The code is in state/submission.rs and state/epochs.rs. *)
EXTENDS Log

IsObsolete(s, id) ==
    LET b == s.ballots[id]
    IN \/ IsOpen(b) /\ id.change /\ ProposedAs(s, id) = {}
       \/ /\ b.signers # s.rules /\ ~b.proven /\ ~(b.superseded /\ IsDecided(b))
          /\ \/ b.superseded
             \/ ~IsDecided(b) /\ cluster.ethereum /\ Keeps("OldBallotsFail")
             \/ b.state # "SUBMITTED" /\ ~IsQuorum(Members(s.rules), b.rules)

WithNextNonce(s, id, b) ==
    [Store(s, id, [b EXCEPT !.nonce = s.nextNonce]) EXCEPT !.nextNonce = @ + 1]

\* Row 10, the point of no return. A change of rules takes a nonce only on Ethereum.
Reserve(s, id) ==
    LET b == [s.ballots[id] EXCEPT !.state = "SUBMITTED"]
        next == IF id.change /\ ~cluster.ethereum THEN Store(s, id, b) ELSE WithNextNonce(s, id, b)
    IN When(/\ s.ballots[id].state = "THRESHOLD_REACHED"
            /\ ~IsObsolete(s, id)
            /\ Rule("MoveBeforeNonce", IsAtRest(s, id))
            /\ Rule("NoNonceDuringChange", s.changing = NoId),
            IF id.change THEN [next EXCEPT !.changing = id] ELSE next)

\* The decision certificate or the abort proof enters the log.
Prove(s, id) ==
    LET b == s.ballots[id]
    IN When(/\ ~b.proven /\ (EndedWithoutNonce(b) \/ IsDecided(b))
            /\ HasQuorum(s, OutcomeOf(id, b), b.signers),
            [s EXCEPT !.ballots[id].proven = TRUE])

\* Giving up does not end the ballot, because the payment can still win against its cancellation.
GiveUp(s, id, operators) ==
    LET b == s.ballots[id]
    IN When(b.state = "SUBMITTED" /\ ~b.givenUp /\ IsQuorum(operators \cap Active(s), b.rules),
            [s EXCEPT !.ballots[id].givenUp = TRUE,
                      !.ballots[id].state = IF Keeps("GivingUpWaits") THEN @ ELSE "FAILED"])

\* The observation that ends a ballot differs from the one that gives it a new nonce.
RoundFor(b, outcome) ==
    IF b.last /\ outcome = "NONCE_TAKEN" /\ Keeps("FailureIsSigned") THEN b.round + 1 ELSE b.round

\* The current members observe every ballot.
IsObserved(s, id, outcome) ==
    LET b == s.ballots[id]
    IN /\ b.nonce # NoNonce
       /\ \E round \in IF Keeps("Rounds") THEN {RoundFor(b, outcome)} ELSE 0..RoundFor(b, outcome) :
              Rule("ObservationQuorum",
                   HasQuorum(s, Observation(id, b.nonce, round, outcome), s.rules))

MayRenew(s, b) ==
    /\ ~b.givenUp /\ ~b.last /\ b.rules = s.rules
    /\ Rule("NoRenewalDuringChange", cluster.ethereum => s.changing = NoId)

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

\* The change of rules waits only for the heads of t members.
IsDue(s) ==
    /\ s.changing # NoId
    /\ s.ballots[s.changing].proven
    /\ Rule("HandoverBeforeEpoch", cluster.ethereum => s.ballots[s.changing].state = "CONFIRMED")
    /\ Rule("PaymentsBeforeEpoch",
            \A other \in Ids(s) \ {s.changing} : s.ballots[other].state # "SUBMITTED")

\* A head covers the whole log before it. For a change of rules, the earlier outcomes and
\* endings matter.
Prefixes(s) == {p \in Facts(s, {"prefix"}) : p.id = s.changing}

\* What the log notes after each entry: the last nonces, and the point at which a change is due.
Noted(s) ==
    LET prefix == [kind |-> "prefix", id |-> s.changing,
                   outcomes |-> Facts(s, {"decision", "abort", "ending"})]
        last == {id \in Ids(s) : s.ballots[id].state = "SUBMITTED" /\ ~MayRenew(s, s.ballots[id])}
    IN IF last = {} /\ s.changing = NoId THEN s
       ELSE [s EXCEPT !.ballots = [id \in last |-> [s.ballots[id] EXCEPT !.last = TRUE]] @@ @,
                      !.history = @ \cup When(IsDue(s) /\ Prefixes(s) = {}, prefix)]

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
            /\ outcome = "NONCE_TAKEN" => b.last
            /\ outcome = "UNDONE" => ~IsDue(s)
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
    IN When(s.changing = id /\ IsDue(s),
            [s EXCEPT !.rules = b.value.what,
                      !.ballots[id].state = "CONFIRMED",
                      !.changing = NoId,
                      !.proposals = <<>>,
                      !.banned = @ \cap members,
                      !.approvals = {a \in @ : a[1] \in members},
                      !.giveUps = {g \in @ : g[1] \in members},
                      !.promises = IF Keeps("PromisesRestart") THEN {} ELSE @])

\* Row 16. The current members then sign the abort proof.
Supersede(s, id) ==
    LET b == s.ballots[id]
    IN When(IsObsolete(s, id),
            Store(s, id, [b EXCEPT !.superseded = TRUE,
                                   !.signers = IF IsDecided(b) THEN @ ELSE s.rules,
                                   !.state = IF @ \in OpenStates THEN "FAILED" ELSE @]))
=============================================================================
