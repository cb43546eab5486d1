------------------------------ MODULE Attempts ------------------------------
(* Payments on a chain where nodes sign attempts, which are candidate        *)
(* transactions for decided ballots. Exclusions.tla specifies the chains.    *)
(* README.md lists the abstractions.                                         *)
EXTENDS Exclusions

CONSTANTS
    N, T, Lying,  \* Every epoch has N members, of whom `Lying` have signed everything.
    Payments,     \* The tx_ids. All of them pay the same amount to the same payee.
    Fees,         \* On Solana, another fee also stands for another blockhash.
    Nonces, MaxAttempts, Changes,  \* Bounds for each branch of the log.
    Movers,       \* The honest nodes that can leave a branch, lose a journal or pause.
    Faults,       \* The bound on forks, switches of branch and lost journals together.
    With          \* The optional steps.

VARIABLES
    logs,     \* The state of each of the one or two branches of the replicated log.
    branch,   \* branch[n] is the branch that node n reads, or 0 before n is a member.
    journal,  \* journal[n] holds the decisions and aborts that node n remembers.
    proofs,   \* The decision certificates and abort proofs. A store can copy them to any branch.
    shown,    \* shown[n] holds the roots that node n remembers from its endpoint.
    paused,   \* For each paused node, the attempts that it signed `before` its pause, and the
              \* payments that its operator has `chosen` to let be paid since then.
    faults,
    signed,   \* signed[n] holds the attempts that node n has signed. Liars see every signature.
    reported  \* reported[n] holds the observations of node n. They count on every branch.
vars == <<logs, branch, journal, proofs, shown, paused, final, expired, faults, signed, reported>>

Liars == IF Keeps("FewLiars") THEN Lying ELSE 2 * T - N

\* Accounts are numbered from 0. Each account replaces one honest member of the previous account.
HonestOf(account) == (account + 1)..(account + N - Liars)
Honest == 1..(Changes + N - Liars)
IsQuorum(nodes, account) == Cardinality(nodes \cap HonestOf(account)) + Liars >= T
Readers(b) == {n \in HonestOf(logs[b].account) : branch[n] = b}
HasHeads(b) == IsQuorum(Readers(b), logs[b].account)

Signed == UNION {signed[n] : n \in Honest}

\* Without an anchor, attempts for different nonces or starting points can be the same transaction.
Signers(a) ==
    {n \in Honest : a \in signed[n] \/ (Exclusion # "anchor" /\ \E c \in signed[n] : TxId(c) = TxId(a))}
Complete == {a \in Signed : IsQuorum(Signers(a), a.slot.owner)}
Executable == ExecutableOf(Complete)

-----------------------------------------------------------------------------
(* The replicated log. Ballots are indexed by their nonces, from 1.          *)

Genesis ==
    [epoch |-> 0, account |-> 0, root |-> Root(0, 0, 0), rootNonce |-> 1,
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
    THEN [s EXCEPT !.heldAttempts = @ \cup s.attempts, !.heldGiveUps = GivenUp(s)] ELSE s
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
        Continues(a) == a.slot.root = s.root.root /\ Rule("AnchorNonce", End(a) = first)
        atRoot == IF Keeps("RootNonce") THEN first = s.rootNonce ELSE first <= s.rootNonce
    IN {TxId(a) : a \in {it \in known : Continues(it)}} \cup IF atRoot THEN {s.root} ELSE {}

ItemOf(s, k) == [id |-> s.ballots[k].id, pays |-> ~s.ballots[k].givenUp]

\* The sequence or the marker of a nonce under the current starting point.
SlotOf(s, k) ==
    [s.root EXCEPT !.key = IF Exclusion = "marker" THEN MarkerOf(ItemOf(s, k), k)
                           ELSE IF k < s.rootNonce THEN @ ELSE @ + k - s.rootNonce]

Slots(s, first) ==
    IF Exclusion = "anchor" THEN Anchors(s, first)
    ELSE IF ~Rule("RootNonce", first >= s.rootNonce) THEN {}
    ELSE IF Keeps("SequenceOfNonce") THEN {SlotOf(s, first)}
    ELSE {[s.root EXCEPT !.key = sequence] : sequence \in 0..Nonces}

AcceptsRange(s, first, end) ==
    /\ Exclusion # "anchor" => end = first + 1 /\ first \in In(s, "SUBMITTED")
    /\ \E k \in In(s, "SUBMITTED") : k >= first
    /\ end > first \/ "empty ranges" \in With
    /\ \A k \in first..(end - 1) :
           LET it == s.ballots[k]
           IN /\ IF it.givenUp THEN it.state # "CONFIRMED" ELSE it.state = "SUBMITTED" /\ it.certified
              /\ IsHandover(it.id) => end = first + 1 /\ \A j \in In(s, "SUBMITTED") : j >= k

Accept(b, s, first, end, slot, fee) ==
    LET a == [slot |-> slot, first |-> first, fee |-> fee,
              items |-> [i \in 1..(end - first) |-> ItemOf(s, first + i - 1)]]
    IN /\ AcceptsRange(s, first, end) = TRUE
       /\ a \notin s.attempts /\ Write(b, [s EXCEPT !.attempts = @ \cup {a}])

\* A liar can propose any attempt, so only the log's conditions apply.
Propose(b, s) ==
    /\ Cardinality(s.attempts \cup s.heldAttempts) < MaxAttempts
    /\ \E first \in DOMAIN s.ballots : \E end \in first..(Len(s.ballots) + 1) :
           \E slot \in Slots(s, first), fee \in Fees : Accept(b, s, first, end, slot, fee)

Observation(s, k, outcome) == [id |-> s.ballots[k].id, nonce |-> k, outcome |-> outcome]
IsObserved(s, k, outcome) ==
    IsQuorum({n \in Honest : Observation(s, k, outcome) \in reported[n]}, s.account)

Outcomes == {"CONFIRMED", "CANCELLED", "NONCE_TAKEN"} \cup IF "failures" \in With THEN {"REVERTED"} ELSE {}

\* Without an anchor, the state forgets the attempts of a ballot that has ended.
Conclude(b, s) ==
    \E k \in In(s, "SUBMITTED"), outcome \in Outcomes :
        /\ IF "false observations" \in With THEN outcome # "NONCE_TAKEN" ELSE IsObserved(s, k, outcome)
        /\ outcome = "CONFIRMED" => s.ballots[k].certified
        /\ outcome \in {"CANCELLED", "NONCE_TAKEN"} => Rule("TakenNeedsGiveUp", s.ballots[k].givenUp)
        /\ Write(b, [s EXCEPT !.ballots[k].state = IF outcome = "CONFIRMED" THEN outcome ELSE "FAILED",
                              !.attempts = {a \in @ : Exclusion = "anchor" \/ a.first # k}])

\* Endpoints say, truly or falsely, that a final block was undone. The ballot can be of any epoch.
Undo(b, s) ==
    /\ "undone results" \in With
    /\ \E k \in In(s, "CONFIRMED") \cup In(s, "FAILED") :
           Write(b, [s EXCEPT !.ballots[k].state = "SUBMITTED"])

FirstSequences(account) ==
    IF Exclusion # "sequence" THEN {0}
    ELSE {NextSequence(account)} \cup IF "wrong sequences" \in With THEN {0, 1} ELSE {}

NextRules(s) ==
    LET NewRoots(account) ==
            {[s EXCEPT !.account = account, !.root = Root(s.epoch + 1, account, sequence),
                       !.rootNonce = Len(s.ballots) + 1] : sequence \in FirstSequences(account)}
        If(condition, next) == IF condition THEN next ELSE {}
    IN IF ~IsChanging(s)
       THEN If("same account" \in With, {s})
                \cup If("new root" \in With \/ ~Keeps("OneMint"), NewRoots(s.account))
                \cup If("new root and member" \in With, NewRoots(s.account + 1))
       ELSE IF Exclusion = "anchor" THEN {[s EXCEPT !.account = @ + 1]}
       ELSE IF Exclusion = "marker" /\ Keeps("HandoverMovesMint")
       THEN {[next EXCEPT !.root.scope = s.root.scope] : next \in NewRoots(s.account + 1)}
       ELSE NewRoots(s.account + 1)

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
SeesStart(n, s) ==
    /\ KnowsRoot(n, s.root.root)
    /\ Exclusion = "sequence" /\ "observations" \in With => NextSequence(s.account) >= s.root.key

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
        /\ Prove(b, {n \in Readers(b) : Rule("RootBeforeDecision", SeesStart(n, s))},
                 [id |-> s.ballots[k].id, epoch |-> s.ballots[k].epoch, nonce |-> k])
        /\ Write(b, [s EXCEPT !.ballots[k].certified = TRUE])

Abort(b, s) ==
    /\ "aborts" \in With
    /\ \E tx \in Payments \ s.aborted :
           /\ NoncesOf(s, tx) = {}
           /\ Prove(b, Readers(b), [id |-> Id(tx, 0), epoch |-> s.epoch, nonce |-> 0])
           /\ Write(b, [s EXCEPT !.aborted = @ \cup {tx}])

\* The engine's `pause_allows`. The liars can add their signatures to the log at any time.
PauseAllows(n, s, a, complete) ==
    LET rivals == {c \in s.attempts : /\ Rule("RivalIsComplete", c \in complete)
                                      /\ Rule("RivalSharesSlot", c.first = a.first /\ c.slot = a.slot)}
    IN /\ Keeps("PauseSignsCancellations")
       /\ Rule("PauseNeedsNonce", a.items # <<>>)
       /\ \A id \in Paid(a) :
              /\ Keeps("PauseSignsChosen")
              /\ Rule("PauseNeedsChoice", id \in paused[n].chosen)
              /\ Rule("PauseNeedsRival", \E c \in rivals : Rule("RivalPays", id \in Paid(c)))

\* Attempts have no sign guard.
Signable(n, s, complete) ==
    {a \in s.attempts : /\ n \in HonestOf(a.slot.owner) /\ KnowsRoot(n, a.slot.root)
                        /\ Rule("AttemptIsHeld", a \in s.heldAttempts)
                        /\ Rule("GivenUpIsNotSigned", ~PaysGivenUp(s, a))
                        /\ Rule("PauseStopsSigning", n \in DOMAIN paused => PauseAllows(n, s, a, complete))}

\* Counting an attempt's signatures in the log would not help, because a liar withholds its own.
HasNoPayingAttempt(s, k) ==
    \A a \in s.attempts : s.ballots[k].id \in Paid(a) => ~Keeps("NoPayingAttempt") /\ Cardinality(Signers(a)) < T

TakenReports(s, IsTaken(_)) ==
    LET MayEnd(k) == Rule("TakenNeedsGiveUp", s.ballots[k].givenUp /\ Rule("GiveUpIsHeld", k \in s.heldGiveUps))
    IN {Observation(s, k, "NONCE_TAKEN") : k \in {it \in In(s, "SUBMITTED") : MayEnd(it) /\ IsTaken(it)}}

AnchorReports(n, s) ==
    LET mined == {a \in s.attempts : TxId(a) \in final}
        known == {TxId(a) : a \in mined}
        Results(a) ==
            {Observation(s, a.first + i - 1, IF a.items[i].pays THEN "CONFIRMED" ELSE "CANCELLED") :
                 i \in DOMAIN a.items}
        \* An anchor after the ballot's nonce says nothing about the ballot.
        Before(k) == {a \in mined : a.slot.root = s.root.root /\ Rule("TakenAnchor", End(a) <= k)}
        AnchorIsTaken(k) ==
            \E tx \in final \ known, coin \in {s.root} \cup {TxId(a) : a \in Before(k)} : Spends(tx, coin)
    IN UNION {Results(a) : a \in mined} \cup
       TakenReports(s, LAMBDA k : AnchorIsTaken(k) \/ (~SeesStart(n, s) /\ HasNoPayingAttempt(s, k)))

\* The tag in `timeout_height` names the ballot, and says whether the transaction cancels it.
SequenceReports(s) ==
    LET Own(k) == {tx \in FinalAt(SlotOf(s, k)) : Rule("Tag", tx.id = s.ballots[k].id)}
        Outcome(tx) == IF ~tx.pays THEN "CANCELLED"
                       ELSE IF Rule("ResultCode", ~tx.fails) THEN "CONFIRMED" ELSE "REVERTED"
        \* An endpoint that lags can show a sequence before any starting point other than 0.
        IsTaken(k) == FinalAt(SlotOf(s, k)) # Own(k) \/ (s.root.key > 0 /\ HasNoPayingAttempt(s, k))
    IN UNION {{Observation(s, k, Outcome(tx)) : tx \in Own(k)} : k \in In(s, "SUBMITTED")}
           \cup TakenReports(s, IsTaken)

\* The amount in a frozen marker says whether it was paid.
MarkerReports(n, s) ==
    LET Outcome(tx) == IF Rule("MarkerAmount", tx.pays) THEN "CONFIRMED" ELSE "CANCELLED"
        isNew == /\ s.root.scope = s.root.root /\ s.attempts = {}
                 /\ s.rootNonce..Len(s.ballots) \subseteq In(s, "SUBMITTED")
        \* With "wrong accounts", a node can find the keys or the mint's authority wrong at any time.
        isWrong == "wrong accounts" \in With \/ ~SeesStart(n, s) \/ (isNew /\ Minted(s.root.scope) # {})
        \* The node has signed nothing for three minutes. Other nodes may have signed in that time.
        HasExpired(k) ==
            /\ Rule("WaitForExpiry", \A a \in signed[n] : s.ballots[k].id \in Paid(a) => TxId(a) \in expired)
            /\ Rule("MarkerIsUnset", FinalAt(SlotOf(s, k)) = {})
    IN UNION {{Observation(s, k, Outcome(tx)) : tx \in FinalAt(SlotOf(s, k))} : k \in In(s, "SUBMITTED")}
           \cup TakenReports(s, LAMBDA k : isWrong /\ (HasNoPayingAttempt(s, k) \/ HasExpired(k)))

\* What node n may report with an honest endpoint, which can lag.
Reportable(n, s) ==
    CASE Exclusion = "anchor" -> AnchorReports(n, s)
      [] Exclusion = "sequence" -> SequenceReports(s)
      [] Exclusion = "marker" -> MarkerReports(n, s)

(* After each step, every node signs all attempts and observations that it   *)
(* may sign. This is the worst case, because nobody has to use a signature.  *)
OfMember(n, Statements(_, _)) ==
    IF branch[n] # 0 /\ n \in HonestOf(logs[branch[n]].account) THEN Statements(n, logs[branch[n]]) ELSE {}
SignEverything ==
    \* The quantifier keeps the prime off `Complete`, so a rival must be complete before the step.
    /\ \E complete \in {IF "pauses" \in With THEN Complete ELSE {}} :
           signed' = [n \in Honest |-> signed[n] \cup OfMember(n, LAMBDA m, s : Signable(m, s, complete))']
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
    /\ "lost journal" \in With \/ ~Keeps("FewLostDisks")
    /\ journal' = [journal EXCEPT ![n] = {}]
    /\ shown' = [shown EXCEPT ![n] = {}]
    /\ \E b \in DOMAIN logs : Move(n, b, logs)

ShowRoot(b, s) ==
    \E n \in Readers(b) : ~KnowsRoot(n, s.root.root) /\ shown' = [shown EXCEPT ![n] = @ \cup {s.root.root}]

\* The payments that `quorate give-up` can list. The ballot that it names need not have t acts yet.
Related(s) ==
    LET Shares(j, k) == \E a \in s.attempts \cap Complete : {s.ballots[j].id, s.ballots[k].id} \subseteq Paid(a)
    IN {j \in In(s, "SUBMITTED") \ GivenUp(s) :
            /\ Rule("NoChoiceWithMarkers", Exclusion # "marker")
            /\ \E k \in DOMAIN s.ballots \ {j} : j < k \/ Shares(j, k)}

Pause(b, s) ==
    /\ "pauses" \in With
    /\ \E n \in Readers(b) \cap Movers :
           IF n \notin DOMAIN paused THEN paused' = (n :> [before |-> signed[n], chosen |-> {}]) @@ paused
           ELSE \/ "resuming" \in With /\ paused' = [m \in DOMAIN paused \ {n} |-> paused[m]]
                \/ \E k \in Related(s) : paused' = [paused EXCEPT ![n].chosen = @ \cup {s.ballots[k].id}]
                \/ UNCHANGED paused  \* The node signs the rivals of what the last step has completed.

\* On Cosmos, a transaction that fails still uses its sequence.
Execute(a) ==
    /\ IsOpen(a.slot) = TRUE /\ TxId(a) \notin expired
    /\ \/ final' = final \cup {TxId(a)}
       \/ "failures" \in With /\ final' = final \cup {[TxId(a) EXCEPT !.fails = TRUE]}

ForeignSlots(s) ==
    CASE Exclusion = "anchor" -> {s.root} \cup {TxId(a) : a \in Signed}
      [] Exclusion = "sequence" -> {[s.root EXCEPT !.key = sequence] : sequence \in 0..(Nonces - 1)}
      [] Exclusion = "marker" -> {SlotOf(s, k) : k \in In(s, "SUBMITTED")}

\* Only honest observations depend on `final`. All other properties range over `Executable`.
Finalise ==
    /\ "observations" \in With
    /\ \/ \E a \in Complete : Execute(a)
       \/ /\ "foreign transaction" \in With
          /\ \E slot \in ForeignSlots(logs[1]) : IsOpen(slot) = TRUE /\ final' = final \cup {Foreign(slot)}

\* On Solana, a transaction that fails sets no marker and cannot be sent again, as if it had expired.
Expire == "expiry" \in With /\ \E a \in Signed : expired' = expired \cup {TxId(a)}

Init ==
    /\ logs = <<Genesis>>
    /\ branch = [n \in Honest |-> IF n \in HonestOf(0) THEN 1 ELSE 0]
    /\ journal = [n \in Honest |-> {}]
    /\ shown = journal /\ signed = journal /\ reported = journal
    /\ proofs = {} /\ paused = <<>> /\ final = {} /\ expired = {} /\ faults = 0

Step ==
    \/ \E b \in DOMAIN logs :
           LET s == logs[b]
           IN /\ UNCHANGED <<final, expired, faults>>
              /\ \/ /\ Reserve(b, s) \/ GiveUp(b, s) \/ Propose(b, s) \/ Conclude(b, s) \/ Undo(b, s)
                    /\ UNCHANGED <<branch, journal, proofs, shown, paused>>
                 \/ (Certify(b, s) \/ Abort(b, s)) /\ UNCHANGED <<branch, shown, paused>>
                 \/ Enact(b, s) /\ UNCHANGED <<journal, proofs, shown, paused>>
                 \/ ShowRoot(b, s) /\ UNCHANGED <<logs, branch, journal, proofs, paused>>
                 \/ Pause(b, s) /\ UNCHANGED <<logs, branch, journal, proofs, shown>>
    \/ \E n \in Movers \cap Honest :
           /\ UNCHANGED <<proofs, paused, final, expired>>
           /\ \/ Rejoin(n) /\ UNCHANGED <<journal, shown, faults>>
              \/ /\ faults < Faults /\ faults' = faults + 1
                 /\ LoseJournal(n) \/ ((Fork(n) \/ Switch(n)) /\ UNCHANGED <<journal, shown>>)
    \/ /\ (Finalise /\ UNCHANGED expired) \/ (Expire /\ UNCHANGED final)
       /\ UNCHANGED <<logs, branch, journal, proofs, shown, paused, faults>>

Spec == Init /\ [][Step /\ SignEverything]_vars

-----------------------------------------------------------------------------
(* The properties.                                                           *)

SignedIsHeld == \A a \in Signed : \E b \in DOMAIN logs : a \in logs[b].heldAttempts

\* Whether one history of the chain can execute two different transactions that conflict like this.
CanExecuteBoth(Conflict(_, _)) ==
    LET all == Executable
    IN \E a, c \in all : a # c /\ Conflict(a, c) /\ TxId(a) # TxId(c) /\ CanCoexist(TxId(a), TxId(c))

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

\* Each group of N - T + 1 paused nodes stops an account, if they are its own members.
Stoppers(account) ==
    {group \in SUBSET (DOMAIN paused \cap HonestOf(account)) : Cardinality(group) = N - T + 1}
SignedBefore(group) == UNION {paused[n].before : n \in group}

PauseHolds ==
    \A a \in Complete : \A group \in Stoppers(a.slot.owner), id \in Paid(a) :
        \E c \in SignedBefore(group) : id \in Paid(c)

\* That earlier attempt has t signatures, and the same slot as the attempt that pays.
PauseKeepsSlot ==
    \A a \in Complete : \A group \in Stoppers(a.slot.owner), id \in Paid(a) :
        \E c \in SignedBefore(group) \cap Complete : id \in Paid(c) /\ c.slot = a.slot

PauseKeepsAttempts ==
    \A a \in Complete : \A group \in Stoppers(a.slot.owner) :
        Paid(a) # {} /\ a \notin SignedBefore(group) =>
            Exclusion # "marker" /\ \E n \in group : Paid(a) \subseteq paused[n].chosen

PausedSignsChosenRivals ==
    [][\A n \in DOMAIN paused' : \A a \in signed'[n] \ signed[n] :
           /\ a.items # <<>> /\ Paid(a) \subseteq paused'[n].chosen
           /\ \A id \in Paid(a) : \E c \in Complete : id \in Paid(c) /\ c.slot = a.slot]_vars

GivingUpStopsSigning ==
    [][\A n \in Honest : \A a \in signed'[n] \ signed[n] : ~PaysGivenUp(logs'[branch'[n]], a)]_vars

\* If no endpoint has ever shown the root, a liar cannot keep a given-up ballot from ending.
MistypedRootEnds ==
    LET s == logs[1]
    IN faults = 0 /\ (\A n \in Honest : ~SeesStart(n, s)) =>
           \A k \in In(s, "SUBMITTED") \cap GivenUp(s) : IsObserved(s, k, "NONCE_TAKEN")
=============================================================================
