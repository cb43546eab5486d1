-------------------------------- MODULE Model --------------------------------
(* What the models share. The trustees are 1..N, and the last Lying of them  *)
(* lie. In the rules "new", trustee N + 1 replaces trustee 1, unless the     *)
(* model has "same members".                                                 *)
EXTENDS Properties

CONSTANTS N, T, Lying,
          With  \* The names of the faults and features that this model includes.
ASSUME Lying < 2 * T - N

Has(feature) == feature \in With

ClusterWith(outvote) ==
    LET Document(members) == [members |-> members, t |-> T, outvote |-> outvote, lifetime |-> 1]
        next == IF Has("change of rules") /\ ~Has("same members") THEN 2..N + 1 ELSE 1..N
    IN [honest    |-> 1..N - Lying \cup (next \ 1..N),
        liars     |-> N - Lying + 1..N,
        ethereum  |-> ~Has("ledger"),
        documents |-> ("old" :> Document(1..N))
                          @@ IF Has("change of rules") THEN "new" :> Document(next) ELSE <<>>,
        genesis   |-> "old"]

\* The groups of nodes that read the same branch. The first needs all liars to make a quorum.
Sides == IF Has("fork") THEN {1..T - Lying, Honest \ 1..T - Lying} ELSE {Honest}

X == Value("x", "")
Y == Value("y", "")
First == Id("a", 1)

Entry(op, id) == [op |-> op, id |-> id]
VoteEntry(n, vote) == [op |-> "vote", by |-> n, vote |-> vote]
MoveEntry(id, move) == [op |-> "advance", id |-> id, move |-> move]
BanEntry(id, n) == [op |-> "ban", id |-> id, member |-> n]
ResultEntry(id, outcome) == [op |-> "conclude", id |-> id, outcome |-> outcome]
RequestEntry(op, request) == [op |-> op, by |-> 2, name |-> 2, request |-> request]
AnswerEntry(n, answer) == [op |-> "answer", by |-> n, answer |-> answer]
ReleaseEntry(request, id) == [op |-> "release", request |-> request, id |-> id]

ReadOne(group, entries) == \E e \in entries : Read(group, <<e>>)

\* A statement that is already signed is not signed again, which saves TLC time.
SignNew(group, statement) == {n \in group : statement \notin signed[n]} # {} /\ Sign(group, statement)

\* Nodes with truthful endpoints observe a ballot, as engine/settlement/observer.rs does.
Observe(group, id) ==
    LET b == LogOf(group).ballots[id]
        seen == Sighting(id, b.value, b.nonce)
        outcomes == IF b.state = "SUBMITTED" THEN {seen} \ {"UNUSED"}
                    ELSE When(\/ (b.state = "CONFIRMED") # (seen = "CONFIRMED")
                              \/ seen = "UNUSED" /\ b.outcome # "NONCE_TAKEN", "UNDONE")
    IN /\ b.nonce # NoNonce
       /\ \E outcome \in outcomes :
              SignNew(group, Observation(id, b.nonce, RoundFor(b, outcome), outcome))

\* Anybody sends any payment that a node has signed.
Send(results) ==
    \E d \in Signed({"decision"}), succeeded \in results :
        d.nonce = Len(chain) /\ Execute(Transaction(d.id, d.value, succeeded))
=============================================================================
