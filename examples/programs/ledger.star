# The accounts of several banks which do not trust each other. This program has the operations, results and events of
# the Go application in examples/ledger.
#
# Each bank is a client of the cluster, and manages the accounts whose names begin with its own, such as north/anna.
# Amounts are in cents. The state holds these entries:
#
#   account/NAME       the balance, its reserved part, and the numbers of lines and holds so far
#   line/NAME/NUMBER   a line of the account's statement
#   hold/ID            a reserved payment, which also has a timer under ID

USAGE = ("the operations are: open ACCOUNT, deposit ACCOUNT AMOUNT, transfer FROM TO AMOUNT, " +
         "hold FROM TO AMOUNT DURATION, capture ID, balance ACCOUNT, statement ACCOUNT [FIRST]")

MAX_OPERATION = 256
MAX_AMOUNT = 1000000000000000
STATEMENT_PAGE = 100

SECOND = 1000000
UNITS = {"us": 1, "ms": 1000, "s": SECOND, "m": 60 * SECOND, "h": 3600 * SECOND}
MAX_HOLD = 720 * UNITS["h"]

DIGITS = "0123456789"
LETTERS = "abcdefghijklmnopqrstuvwxyz"

# Reading the input

def parse_number(what, text):
    number = int(text, default = 0)
    if number < 1 or number > MAX_AMOUNT:
        fail("%s must be a whole number between 1 and %d, got %r" % (what, MAX_AMOUNT, text))
    return number

def take(text, characters):
    """Splits text after the given characters at its beginning."""
    rest = text.lstrip(characters)
    return text[:len(text) - len(rest)], rest

def parse_duration(text):
    """Returns the microseconds in a text such as 90s, 1.5h or 1h30m, or 0 if it is not valid."""
    total = 0
    rest = text.removeprefix("+")
    while rest and total <= MAX_HOLD:
        number, rest = take(rest, DIGITS + ".")
        unit, rest = take(rest, LETTERS)
        whole, _, fraction = number.partition(".")
        if unit not in UNITS or not (whole + fraction).isdigit() or len(whole) > 18:
            return 0
        if int(whole or "0") > MAX_HOLD // UNITS[unit]:
            return 0

        billionths = int((fraction + "000000000")[:9])
        total += int(whole or "0") * UNITS[unit] + billionths * UNITS[unit] // 1000000000
    return total

def is_name(text):
    return 1 <= len(text) and len(text) <= 40 and not text.lstrip(LETTERS + LETTERS.upper() + DIGITS + "_.-")

# Accounts

def bank_of(name):
    return name.partition("/")[0]

def find_account(name):
    return json.decode(pbft.get("account/" + name) or fail("there is no account %r" % name))

def own_account(name):
    if bank_of(name) != pbft.caller():
        fail("account %r does not belong to %r" % (name, pbft.caller()))
    return find_account(name)

def save_account(name, account):
    if account["balance"] < account["reserved"]:
        fail("account %s does not have enough money" % name)
    if account["balance"] > MAX_AMOUNT:
        fail("the balance of %s must not exceed %d" % (name, MAX_AMOUNT))
    pbft.put("account/" + name, json.encode(account))

def book(name, amount, reason):
    """Changes the balance of an account, and adds a line to its statement."""
    account = find_account(name)
    account["balance"] += amount
    account["lines"] += 1
    save_account(name, account)

    number = account["lines"]
    when = pbft.format_time(pbft.time_us())
    pbft.put("line/%s/%d" % (name, number), "%d %s %+d %s" % (number, when, amount, reason))

def open_account(name):
    bank, _, holder = name.partition("/")
    if bank != pbft.caller() or not is_name(bank) or not is_name(holder):
        fail("the account's name must be %s/ and up to 40 letters, digits or any of _.-, got %r" %
             (pbft.caller(), name))
    if pbft.get("account/" + name):
        fail("account %s already exists" % name)
    save_account(name, {"balance": 0, "reserved": 0, "lines": 0, "holds": 0})

def deposit(name, amount_text):
    own_account(name)
    amount = parse_number("the amount", amount_text)
    book(name, amount, "deposit")
    pbft.emit("deposit", "%s %d" % (name, amount))

def balance(name):
    account = own_account(name)
    return "%d, of which %d reserved" % (account["balance"], account["reserved"])

def statement(name, first_text = "1"):
    account = own_account(name)
    first = parse_number("the first line", first_text)
    end = min(first + STATEMENT_PAGE, account["lines"] + 1)
    return "\n".join([pbft.get("line/%s/%d" % (name, number)) for number in range(first, end)])

# Payments

def prepare(payer, payee, amount_text):
    """Checks a payment from an account of the caller. A payment to another bank costs a fee of 1%."""
    own_account(payer)
    find_account(payee)
    amount = parse_number("the amount", amount_text)
    fee = 0 if bank_of(payee) == bank_of(payer) else (amount + 99) // 100
    return {"payer": payer, "payee": payee, "amount": amount, "fee": fee}

def pay(payment):
    """Books a payment. If one of its steps fails, the earlier ones are undone."""
    payer = payment["payer"]
    payee = payment["payee"]
    book(payer, -payment["amount"], "to " + payee)
    book(payee, payment["amount"], "from " + payer)
    if payment["fee"]:
        book(payer, -payment["fee"], "fee")
    pbft.emit("transfer", "%s %s %d" % (payer, payee, payment["amount"]))

def transfer(payer, payee, amount_text):
    pay(prepare(payer, payee, amount_text))

def hold(payer, payee, amount_text, duration_text):
    """Reserves the money for a payment, and returns the id under which the payee's bank can capture it."""
    payment = prepare(payer, payee, amount_text)
    duration = parse_duration(duration_text)
    if duration == 0 or duration > MAX_HOLD:
        fail("the duration must be positive and at most 720h0m0s, got %r" % duration_text)

    account = find_account(payer)
    account["reserved"] += payment["amount"] + payment["fee"]
    account["holds"] += 1
    save_account(payer, account)

    id = "%s/%d" % (payer, account["holds"])
    payment["expires_us"] = pbft.time_us() + duration
    pbft.put("hold/" + id, json.encode(payment))
    pbft.set_timer(id, payment["expires_us"])
    pbft.emit("hold", "%s %s %d" % (id, payee, payment["amount"]))
    return id

def find_hold(id):
    return json.decode(pbft.get("hold/" + id, "null"))

def release(id, payment):
    """Removes a hold and frees its money. This only shrinks the state, so it works even if the state is full."""
    pbft.delete("hold/" + id)
    account = find_account(payment["payer"])
    account["reserved"] -= payment["amount"] + payment["fee"]
    save_account(payment["payer"], account)

def capture(id):
    # The time is checked too, because a timer may fire late.
    payment = find_hold(id)
    if not payment or bank_of(payment["payee"]) != pbft.caller() or payment["expires_us"] <= pbft.time_us():
        fail("%r has no hold %r to capture; it may have expired" % (pbft.caller(), id))

    pbft.cancel_timer(id)
    release(id, payment)
    pay(payment)

# What the cluster calls

# Each operation has a function, and the numbers of arguments that it accepts.
OPERATIONS = {
    "open": (open_account, [1]),
    "deposit": (deposit, [2]),
    "transfer": (transfer, [3]),
    "hold": (hold, [4]),
    "capture": (capture, [1]),
    "balance": (balance, [1]),
    "statement": (statement, [1, 2]),
}

def apply(op):
    words = op.split() if len(op) <= MAX_OPERATION else []
    if not words or words[0] not in OPERATIONS:
        fail(USAGE)

    function, counts = OPERATIONS[words[0]]
    if len(words) - 1 not in counts:
        fail(USAGE)
    return function(*words[1:])

def timer(id):
    release(id, find_hold(id))
    pbft.emit("expiry", id)
