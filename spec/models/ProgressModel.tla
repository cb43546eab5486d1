---------------------------- MODULE ProgressModel ----------------------------
(* One ballot from its first vote to the chain, with fairness. T honest      *)
(* trustees have voted for X, the liars vote as they like, and a foreign     *)
(* transaction can take the first nonce.                                     *)
(*                                                                           *)
(* Progress needs assumptions that safety does not need: the store keeps one *)
(* log, the votes arrive before the deadline, the endpoints are truthful,    *)
(* the payment does not revert, and nobody gives it up.                      *)
EXTENDS Model

S == LogOf(Honest)
B == S.ballots[First]
Good == Vote(First, "old", X, 0)

ModelInit ==
    /\ cluster \in {ClusterWith(outvote) : outvote \in BOOLEAN}
    /\ InitWith([n \in Honest |-> When(n <= T, Good)])

LogStep ==
    \/ ReadOne(Honest, {VoteEntry(n, Good) : n \in Honest})
    \/ /\ First \in Ids(S)
       /\ ReadOne(Honest, {MoveEntry(First, move) : move \in DueMoves(B, Active(S))}
                              \cup {BanEntry(First, n) : n \in Convicted(B)}
                              \cup {Entry("reserve", First), Entry("prove", First)}
                              \cup When(Keeps("Renewal"), Entry("renew", First))
                              \cup {ResultEntry(First, outcome) : outcome \in Outcomes})

\* All honest nodes sign in one step, so progress never depends on a liar's signature.
NodeStep == First \in Ids(S) /\ (SignNew(Honest, OutcomeOf(First, B)) \/ Observe(Honest, First))

\* A node delivers only after the certificate is in its log.
Delivery == First \in Ids(S) /\ B.proven /\ Send({TRUE})

HonestStep == LogStep \/ NodeStep \/ Delivery

Disturbance ==
    \/ ReadOne(Honest, {VoteEntry(n, Vote(First, "old", c, 0)) : n \in Liars, c \in {X, Y}})
    \/ chain = <<>> /\ Execute(Foreign)
    \/ Send({TRUE})

Spec == ModelInit /\ [][HonestStep \/ Disturbance]_vars /\ WF_vars(HonestStep)

\* T equal honest votes are paid. Under `abort`, a liar can stop the ballot at the price of a ban.
EventuallyPaid ==
    <>[](/\ First \in Ids(S)
         /\ \/ B.state = "CONFIRMED" /\ \E k \in Paid : HasPayload(chain[k], First, X)
            \/ /\ ~Outvotes("old") /\ B.state = "ABORTED_BYZANTINE" /\ B.proven
               /\ S.banned # {} /\ S.banned \subseteq Liars)
=============================================================================
