---------------------------- MODULE PaymentModel ----------------------------
(* Ballots from their threshold to the chain. BallotModel covers the order   *)
(* of votes, so here the votes and approvals are signed from the start, and  *)
(* t of them reach a log together.                                           *)
EXTENDS Model

CONSTANTS Nonces,          \* How many nonces a log can reserve.
          Reorganisations  \* How often the chain can undo final blocks.
VARIABLE undone            \* How often it has done so.

Change == ChangeId("rules:2", 1)
NewRules == Value("new", "")
TheRequest == Request("a", X, 0)
Approval == Answer(TheRequest, TRUE, 1)

\* Each ballot with the value that the trustees vote for.
Payments ==
    {<<First, X>>}
        \cup When(Has("second payment"), <<Id("b", 1), Y>>)
        \cup When(Has("vote again"), <<Id("b", 1), Value("x", "a")>>)
        \cup When(Has("request"), <<Id("a", 2), ValueOfTry(TheRequest, Id("a", 2))>>)
        \cup When(Has("change of rules"), <<Change, NewRules>>)

ModelInit ==
    /\ cluster = ClusterWith(FALSE)
    /\ InitWith([n \in Honest |-> {Vote(p[1], rules, p[2], 0) : p \in Payments, rules \in Digests}
                                      \cup When(Has("request"), Approval)])
    /\ undone = 0

\* The entries that come before the first vote in a ballot.
Opening(s, id) ==
    IF id.change THEN <<[op |-> "propose", by |-> 2, id |-> id, value |-> NewRules]>>
    ELSE IF ~Has("request") THEN <<>>
    ELSE IF id.try > 1 THEN <<RequestEntry("lapse", TheRequest), ReleaseEntry(TheRequest, id)>>
    ELSE <<RequestEntry("request", TheRequest)>>
             \o [k \in 1..T |-> AnswerEntry(k + 1, Approval)] \o <<ReleaseEntry(TheRequest, id)>>

Open(side, s, id, value) ==
    LET Votes(count) ==
            Opening(s, id) \o [k \in 1..count |-> VoteEntry(k + 1, Vote(id, s.rules, value, 0))]
    IN /\ id \notin Ids(s)
       /\ \/ Read(side, Append(Votes(T), MoveEntry(id, Move("THRESHOLD_REACHED", value))))
          \/ /\ Has("timeout") /\ id = First
             /\ Read(side, Append(Votes(N - T + 1), MoveEntry(id, Move("ABORTED_TIMEOUT", NoValue))))

Continue(side, s, id) ==
    \/ s.nextNonce < Nonces /\ ReadOne(side, {Entry("reserve", id), Entry("renew", id)})
    \/ Has("change of rules") /\ ReadOne(side, {Entry("enact", id), Entry("supersede", id)})
    \/ Has("giving up") /\ Read(side, <<[op |-> "give up", id |-> id, operators |-> Trustees]>>)
    \/ SignNew(side, OutcomeOf(id, s.ballots[id]))
    \/ Read(side, <<Entry("prove", id)>>)
    \/ /\ Has("observations")
       /\ Observe(side, id) \/ ReadOne(side, {ResultEntry(id, outcome) : outcome \in Outcomes})

NodeStep ==
    \E side \in Sides : \E s \in {LogOf(side)} :
        \/ \E p \in Payments : Open(side, s, p[1], p[2])
        \/ \E id \in Ids(s) : Continue(side, s, id)
        \/ Has("rewind") /\ Rewind(side)

ChainStep ==
    \/ Send({TRUE} \cup When(Has("revert"), FALSE))
    \/ Has("foreign transaction") /\ chain = <<>> /\ Execute(Foreign)
    \/ Has("giving up") /\ Len(chain) < LogOf(Honest).nextNonce /\ Execute(Cancellation)

ModelNext ==
    \/ (NodeStep \/ ChainStep) /\ UNCHANGED undone
    \/ undone < Reorganisations /\ undone' = undone + 1 /\ \E k \in DOMAIN chain : Reorganise(k - 1)

Spec == ModelInit /\ [][ModelNext]_<<vars, undone>>

ResultIsTrueWhileFinal == undone = 0 => ResultIsTrue
NoStrandedPaymentWhileFinal == undone = 0 => NoStrandedPayment

\* A result changes only because the chain has changed, never because of replayed observations.
NoReplayedResult == EveryBallot(LAMBDA s, id, b : b.round <= 2 * undone + 1)
=============================================================================
