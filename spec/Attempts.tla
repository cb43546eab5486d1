------------------------------ MODULE Attempts ------------------------------
(* Payments on a chain where nodes sign attempts, which are candidate        *)
(* transactions for decided ballots. Each attempt spends an anchor coin and  *)
(* creates the next one, as on Bitcoin. This module uses no other module of  *)
(* the specification. README.md lists its abstractions.                      *)
EXTENDS Integers, FiniteSets, Sequences, TLC

CONSTANTS
    Removed,      \* The rules that a variant switches off, as in Cluster.tla.
    N, T, Lying,  \* Every epoch has N members, of whom `Lying` have signed everything.
    Payments,     \* The tx_ids. All of them pay the same amount to the same payee.
    Fees,
    Nonces, MaxAttempts, Changes,  \* Bounds for each branch of the log.
    Movers,       \* The honest nodes that can leave a branch or lose a journal.
    Faults,       \* The bound on forks, switches of branch and lost journals together.
    With          \* The optional steps.

Keeps(name) == name \notin Removed
Rule(name, condition) == IF Keeps(name) THEN condition ELSE TRUE

VARIABLES
    logs,     \* The state of each of the one or two branches of the replicated log.
    branch,   \* branch[n] is the branch that node n reads, or 0 before n is a member.
    journal,  \* journal[n] holds the decisions and aborts that node n remembers.
    proofs,   \* The decision certificates and abort proofs. A store can copy them to any branch.
    shown,    \* shown[n] holds the roots that node n remembers from its endpoint.
    paused,   \* For each paused node, the attempts that it signed before its pause.
    final,    \* The transactions in final blocks.
    faults,
    signed,   \* signed[n] holds the attempts that node n has signed. Liars see every signature.
    reported  \* reported[n] holds the observations of node n. They count on every branch.
vars == <<logs, branch, journal, proofs, shown, paused, final, faults, signed, reported>>

\* Accounts are numbered from 0. Each account replaces one honest member of the previous account.
HonestOf(account) == (account + 1)..(account + N - Lying)
Honest == 1..(Changes + N - Lying)
IsQuorum(nodes, account) == Cardinality(nodes \cap HonestOf(account)) + Lying >= T
Readers(b) == {n \in HonestOf(logs[b].account) : branch[n] = b}
HasHeads(b) == IsQuorum(Readers(b), logs[b].account)

-----------------------------------------------------------------------------
(* The chain. A txid is a hash that covers the spent anchor, so it is        *)
(* modelled as the whole path from the root. It also names output 0.         *)

Id(tx, try) == [tx |-> tx, try |-> try]
NoId == Id("", 0)
IsHandover(id) == id.tx = "handover"
Root(epoch, account) == [root |-> <<epoch, account>>, path |-> <<>>, owner |-> account]

\* An attempt has an anchor, a first nonce, a fee, and an item [id, pays] for each nonce.
End(a) == a.first + Len(a.items)
Paying(a) == {i \in DOMAIN a.items : a.items[i].pays}
Paid(a) == {a.items[i].id : i \in Paying(a)}

TxId(a) ==
    LET Named(item) == IF item.pays THEN item ELSE [item EXCEPT !.id = NoId]
        digest == IF Keeps("Digest") THEN <<a.first, [i \in DOMAIN a.items |-> Named(a.items[i])]>>
                  ELSE <<>>
    IN [root |-> a.anchor.root,
        path |-> Append(a.anchor.path, <<a.fee, Cardinality(Paying(a)), digest>>),
        owner |-> a.anchor.owner + (IF \E id \in Paid(a) : IsHandover(id) THEN 1 ELSE 0)]

Foreign(coin) == [coin EXCEPT !.path = Append(@, <<0, 0, <<>>>>)]
Precedes(x, y) ==
    x.root = y.root /\ Len(x.path) <= Len(y.path) /\ x.path = SubSeq(y.path, 1, Len(x.path))
Spends(tx, coin) == Len(tx.path) = Len(coin.path) + 1 /\ Precedes(coin, tx)
CanCoexist(x, y) == x.root # y.root \/ Precedes(x, y) \/ Precedes(y, x)
IsUnspent(coin) == (coin.path = <<>> \/ coin \in final) /\ \A tx \in final : ~Spends(tx, coin)

Signed == UNION {signed[n] : n \in Honest}
Complete == {a \in Signed : IsQuorum({n \in Honest : a \in signed[n]}, a.anchor.owner)}

\* The attempts that some history of the chain executes, before or after any reorganisation.
Executable ==
    LET complete == Complete
        RECURSIVE Exists(_)
        Exists(coin) == coin.path = <<>> \/ \E a \in complete : TxId(a) = coin /\ Exists(a.anchor)
    IN {a \in complete : Exists(a.anchor)}

-----------------------------------------------------------------------------
(* The replicated log. Ballots are indexed by their nonces, from 1.          *)

Genesis ==
    [epoch |-> 0, account |-> 0, root |-> Root(0, 0), rootNonce |-> 1,
     ballots |-> <<>>, aborted |-> {}, attempts |-> {},
     heldAttempts |-> {}, heldGiveUps |-> {}]  \* What t heads have covered.

In(s, state) == {k \in DOMAIN s.ballots : s.ballots[k].state = state}
GivenUp(s) == {k \in DOMAIN s.ballots : s.ballots[k].givenUp}
Handovers(s) == {k \in DOMAIN s.ballots : s.ballots[k].id = Id("handover", s.epoch)}
IsChanging(s) == Handovers(s) \ In(s, "FAILED") # {}
NoncesOf(s, tx) == {k \in DOMAIN s.ballots : s.ballots[k].id.tx = tx}
PaysGivenUp(s, a) == \E k \in GivenUp(s) : s.ballots[k].id \in Paid(a)

\* Nodes sign heads as soon as they have read the log.
Covered(s, nodes) ==
    IF IsQuorum(nodes, s.account)
    THEN [s EXCEPT !.heldAttempts = s.attempts, !.heldGiveUps = GivenUp(s)] ELSE s
Write(b, s) == logs' = [logs EXCEPT ![b] = Covered(s, Readers(b))]

NextIds(s) ==
    LET IsFree(tx) == NoncesOf(s, tx) \subseteq IF Keeps("NoRetry") THEN {} ELSE In(s, "FAILED")
        Try(tx) == Cardinality(NoncesOf(s, tx)) + Cardinality(s.aborted \cap {tx})
    IN {Id(tx, Try(tx)) : tx \in {it \in Payments : IsFree(it)}} \cup
       IF "handover" \in With /\ s.epoch < Changes /\ Handovers(s) = {}
       THEN {Id("handover", s.epoch)} ELSE {}

Reserve(b, s) ==
    /\ Len(s.ballots) < Nonces /\ ~IsChanging(s)
    /\ \E id \in NextIds(s) :
           \* The payments are interchangeable, so the first reservation of all needs no choice.
           /\ logs = <<Genesis>> /\ ~IsHandover(id) => id.tx = CHOOSE tx \in Payments : TRUE
           /\ Write(b, [s EXCEPT !.ballots = Append(@,
                  [id |-> id, epoch |-> s.epoch, state |-> "SUBMITTED",
                   certified |-> FALSE, givenUp |-> FALSE])])

GiveUp(b, s) ==
    /\ "giving up" \in With
    /\ \E k \in In(s, "SUBMITTED") \ GivenUp(s) : Write(b, [s EXCEPT !.ballots[k].givenUp = TRUE])

Anchors(s, first) ==
    LET known == IF Keeps("OwnAnchors") THEN s.attempts ELSE s.attempts \cup Signed
        Continues(a) == a.anchor.root = s.root.root /\ Rule("AnchorNonce", End(a) = first)
        atRoot == IF Keeps("RootNonce") THEN first = s.rootNonce ELSE first <= s.rootNonce
    IN {TxId(a) : a \in {it \in known : Continues(it)}} \cup IF atRoot THEN {s.root} ELSE {}

AcceptsRange(s, first, end) ==
    /\ \E k \in In(s, "SUBMITTED") : k >= first
    /\ end > first \/ "empty ranges" \in With
    /\ \A k \in first..(end - 1) :
           LET it == s.ballots[k]
           IN /\ IF it.givenUp THEN it.state # "CONFIRMED" ELSE it.state = "SUBMITTED" /\ it.certified
              /\ IsHandover(it.id) => end = first + 1 /\ \A j \in In(s, "SUBMITTED") : j >= k

\* A liar can propose any attempt, so only the log's conditions apply.
Propose(b, s) ==
    /\ Cardinality(s.attempts) < MaxAttempts
    /\ \E first \in DOMAIN s.ballots : \E end \in first..(Len(s.ballots) + 1) :
           /\ AcceptsRange(s, first, end) = TRUE
           /\ \E anchor \in Anchors(s, first), fee \in Fees :
                  LET Item(it) == [id |-> it.id, pays |-> ~it.givenUp]
                      a == [anchor |-> anchor, first |-> first, fee |-> fee,
                            items |-> [i \in 1..(end - first) |-> Item(s.ballots[first + i - 1])]]
                  IN a \notin s.attempts /\ Write(b, [s EXCEPT !.attempts = @ \cup {a}])

Observation(s, k, outcome) == [id |-> s.ballots[k].id, nonce |-> k, outcome |-> outcome]
IsObserved(s, k, outcome) ==
    IsQuorum({n \in Honest : Observation(s, k, outcome) \in reported[n]}, s.account)

Conclude(b, s) ==
    \E k \in In(s, "SUBMITTED"), outcome \in {"CONFIRMED", "CANCELLED", "NONCE_TAKEN"} :
        /\ IF "false observations" \in With THEN outcome # "NONCE_TAKEN" ELSE IsObserved(s, k, outcome)
        /\ outcome = "CONFIRMED" => s.ballots[k].certified
        /\ outcome # "CONFIRMED" => Rule("TakenNeedsGiveUp", s.ballots[k].givenUp)
        /\ Write(b, [s EXCEPT !.ballots[k].state = IF outcome = "CONFIRMED" THEN outcome ELSE "FAILED"])

\* Endpoints say, truly or falsely, that a final block was undone. The ballot can be of any epoch.
Undo(b, s) ==
    /\ "undone results" \in With
    /\ \E k \in In(s, "CONFIRMED") \cup In(s, "FAILED") :
           Write(b, [s EXCEPT !.ballots[k].state = "SUBMITTED"])

NextRules(s) ==
    LET NewRoot(account) == [s EXCEPT !.account = account, !.root = Root(s.epoch + 1, account),
                                      !.rootNonce = Len(s.ballots) + 1]
        If(step, next) == IF step \in With THEN {next} ELSE {}
    IN IF IsChanging(s) THEN {[s EXCEPT !.account = @ + 1]}
       ELSE If("same account", s) \cup If("new root", NewRoot(s.account))
                \cup If("new root and member", NewRoot(s.account + 1))

\* A new member's rules file ties it to the branch on which its epoch began.
Enact(b, s) ==
    /\ s.epoch < Changes /\ In(s, "SUBMITTED") = {}
    /\ Rule("RootIsHeld", HasHeads(b))
    /\ \E next \in NextRules(s) :
           /\ Write(b, [next EXCEPT !.epoch = @ + 1])
           /\ branch' = [n \in Honest |->
                  IF branch[n] = 0 /\ n \in HonestOf(next.account) THEN b ELSE branch[n]]

-----------------------------------------------------------------------------
(* What an honest node signs.                                                *)

KnowsRoot(n, root) == "unseen roots" \in With => root \in shown[n]

\* Decisions and aborts have a sign guard. An abort has nonce 0.
Prove(b, nodes, outcome) ==
    LET signers == {n \in nodes : \A old \in journal[n] : old.id = outcome.id => old = outcome}
    IN IF outcome \in proofs THEN UNCHANGED <<journal, proofs>>
       ELSE /\ IsQuorum(signers, logs[b].account)
            /\ journal' = [n \in Honest |-> journal[n] \cup IF n \in signers THEN {outcome} ELSE {}]
            /\ proofs' = proofs \cup {outcome}

Certify(b, s) ==
    \E k \in In(s, "SUBMITTED") :
        /\ ~s.ballots[k].certified
        /\ Prove(b, {n \in Readers(b) : Rule("RootBeforeDecision", KnowsRoot(n, s.root.root))},
                 [id |-> s.ballots[k].id, epoch |-> s.ballots[k].epoch, nonce |-> k])
        /\ Write(b, [s EXCEPT !.ballots[k].certified = TRUE])

Abort(b, s) ==
    /\ "aborts" \in With
    /\ \E tx \in Payments \ s.aborted :
           /\ NoncesOf(s, tx) = {}
           /\ Prove(b, Readers(b), [id |-> Id(tx, 0), epoch |-> s.epoch, nonce |-> 0])
           /\ Write(b, [s EXCEPT !.aborted = @ \cup {tx}])

\* Attempts have no sign guard.
Signable(n, s) ==
    {a \in s.attempts : /\ n \in HonestOf(a.anchor.owner) /\ KnowsRoot(n, a.anchor.root)
                        /\ Rule("AttemptIsHeld", a \in s.heldAttempts)
                        /\ Rule("GivenUpIsNotSigned", ~PaysGivenUp(s, a))
                        /\ Rule("PauseStopsSigning", n \in DOMAIN paused => Paid(a) = {})}

\* What node n may report with an honest endpoint, which can lag.
Reportable(n, s) ==
    LET mined == {a \in s.attempts : TxId(a) \in final}
        known == {TxId(a) : a \in mined}
        Results(a) ==
            {Observation(s, a.first + i - 1, IF a.items[i].pays THEN "CONFIRMED" ELSE "CANCELLED") :
                 i \in DOMAIN a.items}
        \* An anchor after the ballot's nonce says nothing about the ballot.
        Before(k) == {a \in mined : a.anchor.root = s.root.root /\ Rule("TakenAnchor", End(a) <= k)}
        AnchorIsTaken(k) ==
            \E tx \in final \ known, coin \in {s.root} \cup {TxId(a) : a \in Before(k)} : Spends(tx, coin)
        \* Counting an attempt's signatures in the log would not help, because a liar withholds its own.
        RootIsMissing(k) ==
            /\ ~KnowsRoot(n, s.root.root)
            /\ \A a \in s.attempts : s.ballots[k].id \in Paid(a) =>
                   ~Keeps("NoPayingAttempt") /\ Cardinality({m \in Honest : a \in signed[m]}) < T
        IsTaken(k) ==
            /\ Rule("TakenNeedsGiveUp", s.ballots[k].givenUp /\ Rule("GiveUpIsHeld", k \in s.heldGiveUps))
            /\ AnchorIsTaken(k) \/ RootIsMissing(k)
    IN UNION {Results(a) : a \in mined}
           \cup {Observation(s, k, "NONCE_TAKEN") : k \in {it \in In(s, "SUBMITTED") : IsTaken(it)}}

(* After each step, every node signs all attempts and observations that it   *)
(* may sign. This is the worst case, because nobody has to use a signature.  *)
OfMember(n, Statements(_, _)) ==
    IF branch[n] # 0 /\ n \in HonestOf(logs[branch[n]].account) THEN Statements(n, logs[branch[n]]) ELSE {}
SignEverything ==
    /\ signed' = [n \in Honest |-> signed[n] \cup OfMember(n, Signable)']
    /\ reported' = IF "observations" \notin With THEN reported
                   ELSE [n \in Honest |-> reported[n] \cup OfMember(n, Reportable)']

-----------------------------------------------------------------------------
(* The store, the disks, the operators and the miners.                       *)

Move(n, b, branches) ==
    /\ branch' = [branch EXCEPT ![n] = b]
    /\ logs' = [c \in DOMAIN branches |-> Covered(branches[c], {m \in Honest : branch'[m] = c})]

\* A node that only lags is on a branch that does not grow.
Fork(n) == "fork" \in With /\ Len(logs) = 1 /\ Move(n, 2, logs \o logs)

\* The only node on a branch without t heads returns to the branch that t members hold.
Rejoin(n) ==
    /\ "rejoining" \in With /\ {m \in Honest : branch[m] = 2} = {n}
    /\ HasHeads(1) /\ ~HasHeads(2)
    /\ Move(n, 1, <<logs[1]>>)

\* A node leaves even a branch that t members have held. It keeps its journal.
Switch(n) ==
    /\ "switching" \in With \/ ~Keeps("NoSwitchForResults") \/ ~Keeps("NoSwitchForRoots")
    /\ Len(logs) = 2 /\ Move(n, 3 - branch[n], logs)

LoseJournal(n) ==
    /\ "lost journal" \in With
    /\ journal' = [journal EXCEPT ![n] = {}]
    /\ shown' = [shown EXCEPT ![n] = {}]
    /\ \E b \in DOMAIN logs : Move(n, b, logs)

ShowRoot(b, s) ==
    \E n \in Readers(b) : ~KnowsRoot(n, s.root.root) /\ shown' = [shown EXCEPT ![n] = @ \cup {s.root.root}]

Pause(b) ==
    /\ "pauses" \in With
    /\ \/ \E n \in Readers(b) \ DOMAIN paused : paused' = (n :> signed[n]) @@ paused
       \/ \E n \in DOMAIN paused : paused' = [m \in DOMAIN paused \ {n} |-> paused[m]]

\* Only honest observations depend on `final`. All other properties range over `Executable`.
Finalise ==
    /\ "observations" \in With
    /\ \/ \E a \in Complete : IsUnspent(a.anchor) = TRUE /\ final' = final \cup {TxId(a)}
       \/ /\ "foreign transaction" \in With
          /\ \E coin \in {logs[1].root} \cup {TxId(a) : a \in Signed} :
                 IsUnspent(coin) = TRUE /\ final' = final \cup {Foreign(coin)}

Init ==
    /\ logs = <<Genesis>>
    /\ branch = [n \in Honest |-> IF n \in HonestOf(0) THEN 1 ELSE 0]
    /\ journal = [n \in Honest |-> {}]
    /\ shown = journal /\ signed = journal /\ reported = journal
    /\ proofs = {} /\ paused = <<>> /\ final = {} /\ faults = 0

Step ==
    \/ \E b \in DOMAIN logs :
           LET s == logs[b]
           IN /\ UNCHANGED <<final, faults>>
              /\ \/ /\ Reserve(b, s) \/ GiveUp(b, s) \/ Propose(b, s) \/ Conclude(b, s) \/ Undo(b, s)
                    /\ UNCHANGED <<branch, journal, proofs, shown, paused>>
                 \/ (Certify(b, s) \/ Abort(b, s)) /\ UNCHANGED <<branch, shown, paused>>
                 \/ Enact(b, s) /\ UNCHANGED <<journal, proofs, shown, paused>>
                 \/ ShowRoot(b, s) /\ UNCHANGED <<logs, branch, journal, proofs, paused>>
                 \/ Pause(b) /\ UNCHANGED <<logs, branch, journal, proofs, shown>>
    \/ \E n \in Movers :
           /\ UNCHANGED <<proofs, paused, final>>
           /\ \/ Rejoin(n) /\ UNCHANGED <<journal, shown, faults>>
              \/ /\ faults < Faults /\ faults' = faults + 1
                 /\ LoseJournal(n) \/ ((Fork(n) \/ Switch(n)) /\ UNCHANGED <<journal, shown>>)
    \/ Finalise /\ UNCHANGED <<logs, branch, journal, proofs, shown, paused, faults>>

Spec == Init /\ [][Step /\ SignEverything]_vars

-----------------------------------------------------------------------------
(* The properties.                                                           *)

SignedIsHeld == \A a \in Signed : \E b \in DOMAIN logs : a \in logs[b].heldAttempts

\* Whether one history of the chain can execute two different transactions that are related like this.
CanExecuteBoth(Related(_, _)) ==
    LET all == Executable
    IN \E a, c \in all : a # c /\ Related(a, c) /\ TxId(a) # TxId(c) /\ CanCoexist(TxId(a), TxId(c))

OneAttemptPerNonce ==
    ~CanExecuteBoth(LAMBDA a, c : (a.first..(End(a) - 1)) \cap (c.first..(End(c) - 1)) # {})

AttemptsPayOnce ==
    /\ ~CanExecuteBoth(LAMBDA a, c : \E x \in Paid(a), y \in Paid(c) : x.tx = y.tx /\ ~IsHandover(x))
    /\ \A a \in Signed : Cardinality({id.tx : id \in Paid(a)}) = Cardinality(Paying(a))

IsPaid(id) == \E a \in Signed : id \in Paid(a) /\ TxId(a) \in final
CanBePaid(id) == \E a \in Executable : id \in Paid(a) /\ \A tx \in final : CanCoexist(tx, TxId(a))

AttemptResultIsTrue ==
    \A b \in DOMAIN logs :
        /\ \A k \in In(logs[b], "CONFIRMED") : IsPaid(logs[b].ballots[k].id)
        /\ \A k \in In(logs[b], "FAILED") : ~CanBePaid(logs[b].ballots[k].id)

\* Only the pauses of the paying account's own members count.
IsStopped(account) == Cardinality(DOMAIN paused \cap HonestOf(account)) >= N - T + 1
PauseHolds ==
    \A a \in Complete : Paid(a) # {} /\ IsStopped(a.anchor.owner) => \E n \in DOMAIN paused : a \in paused[n]

GivingUpStopsSigning ==
    [][\A n \in Honest : \A a \in signed'[n] \ signed[n] : ~PaysGivenUp(logs'[branch'[n]], a)]_vars

\* If no endpoint has ever shown the root, a liar cannot keep a given-up ballot from ending.
MistypedRootEnds ==
    LET s == logs[1]
    IN faults = 0 /\ (\A n \in Honest : ~KnowsRoot(n, s.root.root)) =>
           \A k \in In(s, "SUBMITTED") \cap GivenUp(s) : IsObserved(s, k, "NONCE_TAKEN")
=============================================================================
